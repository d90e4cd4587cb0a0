apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A region that is not ready must not block the drain of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "atoll.selector" . | nindent 6 }}
