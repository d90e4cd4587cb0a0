{{- define "atoll.selector" -}}
app.kubernetes.io/name: atoll
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "atoll.labels" -}}
{{ include "atoll.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "atoll.secretName" -}}
{{ .Values.secretName | default .Release.Name | quote }}
{{- end }}

{{- define "atoll.files" -}}
data:
  settings.yaml: {{ required "add --set-file settings=deployment/us/settings.yaml" .Values.settings | toJson }}
binaryData:
  atoll.config.js: {{ required "add --set-file schema=deployment/us/atoll.config.js, which `atoll build` writes" .Values.schema | b64enc | quote }}
{{- end }}

{{/* Other settings, or another schema, give another name, and so replace the pods. */}}
{{- define "atoll.configMapName" -}}
{{ printf "%s-%s" .Release.Name (include "atoll.files" . | sha256sum | trunc 10) | quote }}
{{- end }}

{{/* Each cloud ignores the annotations of the others. */}}
{{- define "atoll.internalLoadBalancer" -}}
service.beta.kubernetes.io/aws-load-balancer-internal: 'true'
service.beta.kubernetes.io/aws-load-balancer-scheme: internal
service.beta.kubernetes.io/azure-load-balancer-internal: 'true'
networking.gke.io/load-balancer-type: Internal
networking.gke.io/internal-load-balancer-allow-global-access: 'true'
{{- end }}

{{/* What the pods of the region and of the doctor share. */}}
{{- define "atoll.pod" -}}
automountServiceAccountToken: false
# A Service named atoll would add variables that begin with ATOLL_.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
  {{- with .Values.podSecurityContext }}{{ toYaml . | nindent 2 }}{{ end }}
{{- range $name := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with get $.Values $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.extraInitContainers }}
initContainers: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "atoll.secretVolumes" -}}
- name: secrets
  # 288 is 0440.
  secret: { secretName: {{ include "atoll.secretName" . }}, defaultMode: 288 }
{{- with .Values.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "atoll.container" -}}
{{- $anyAddress := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
image: {{ required "add --set image=REGISTRY/IMAGE:TAG, with the image that you built" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
args: [--settings, /etc/atoll/settings.yaml]
env:
  - { name: ATOLL_CONFIG, value: /etc/atoll/atoll.config.js }
  - { name: ATOLL_HTTP, value: '{{ $anyAddress }}:7410' }
  - { name: ATOLL_GRPC, value: '{{ $anyAddress }}:7420' }
  - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
  - { name: ATOLL_ADVERTISE, value: '{{ ternary "[$(POD_IP)]" "$(POD_IP)" .Values.ipv6 }}:7420' }
  - { name: ATOLL_STOP_DELAY_SECONDS, value: {{ quote .Values.stopDelaySeconds }} }
  - name: ATOLL_MEMORY_MEBIBYTES
    valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: 1Mi } }
  {{- with .Values.env }}{{ toYaml . | nindent 2 }}{{ end }}
# A process that rejects its settings or its database says why in its last lines.
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: settings, mountPath: /etc/atoll, readOnly: true }
  - { name: secrets, mountPath: /etc/atoll/secrets, readOnly: true }
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
