# One release is one region. docs/operating/kubernetes.md has the commands.

# Required: the image that you built and pushed, such as registry.example.org/atoll-region:0.3.0.
image: ''
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Required: --set-file settings=deployment/us/settings.yaml
# The chart overrides config, http, grpc, advertise, memoryMebibytes and stopDelaySeconds.
settings: ''
# Required: --set-file schema=deployment/us/atoll.config.js
schema: ''
# The Secret with the files of deployment/us/secrets. Create it first. Default: the name of the release.
secretName: ''

# Without a number, a region starts with one pod, and `kubectl scale` or an autoscaler decides from then on.
# With a number, Helm decides: an upgrade after `kubectl scale` fails, or restores this number. Removing it
# leaves one pod. With Argo CD or Flux and no autoscaler, set 2.
replicas: null

# Without room for one more pod, set maxSurge: 0 and maxUnavailable: 1.
# The type Recreate stops all pods before it starts new ones.
strategy:
  type: RollingUpdate
  rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }

# The sizes of all caches and queues follow from the memory limit, which must be at least 512Mi.
resources:
  requests: { cpu: '1' }
  limits: { memory: 2Gi }

# After SIGTERM a process keeps serving for this long, until every load balancer has removed it.
stopDelaySeconds: 10

# The type LoadBalancer needs loadBalancerSourceRanges. With `internal`, AWS, Azure and Google Cloud give it a
# private address. Other clouds need an annotation of their own.
# A range is the network of a caller, such as 10.20.0.0/16 of another region. It must not contain the pod
# network of this cluster: the NetworkPolicy would admit every pod.
services:
  # RELEASE: the processes that are ready, for your services.
  client:
    type: ClusterIP
    internal: true
    annotations: {}
    loadBalancerSourceRanges: []
  # RELEASE-admin: all processes, for other regions and operators. Other clusters must reach it.
  admin:
    type: ClusterIP
    internal: true
    annotations: {}
    loadBalancerSourceRanges: []

# Who may connect to the pods, besides the pods themselves and the loadBalancerSourceRanges.
networkPolicy:
  enabled: true
  # In Kubernetes syntax. Add your services, Prometheus, regions in other namespaces, a load balancer that
  # hides the address of its caller, and the nodes for a NodePort. Your list replaces this default, so keep
  # it: [{ podSelector: {} }, { namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: shop } } }]
  from:
    - podSelector: {}

# Whether the first address of a pod is an IPv6 address.
ipv6: false

# For the Prometheus Operator. It uses the file metrics-token of the Secret.
podMonitor:
  enabled: false
  labels: {}
  # With a longer interval, some alerts begin and end late.
  interval: 15s

# The pods spread over the values of these labels of nodes, where they can.
spreadOver: [topology.kubernetes.io/zone, kubernetes.io/hostname]

# The user of the image. OpenShift chooses its own: set these three to null.
podSecurityContext:
  runAsUser: 990
  runAsGroup: 990
  fsGroup: 990

# Extra variables, in Kubernetes syntax, such as ATOLL_POSTGRES_URL from the Secret of a Postgres
# operator.
env: []
# For files that something else renews: cert-manager, Vault, or a sidecar. A process reads them again every
# 10 s.
extraVolumes: []
# Mounts for the region and the doctor. Do not use subPath: Kubernetes does not update such a file.
extraVolumeMounts: []
# They run before the region and before the doctor, and can write the first files.
# With restartPolicy: Always, one keeps running beside both. A proxy to Postgres belongs here.
extraInitContainers: []
# They run beside the region, and not beside the doctor. Restricted pod security needs their securityContext.
extraContainers: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ''
serviceAccountName: ''
