{{- if .Values.podMonitor.enabled }}
{{- $settings := fromYaml .Values.settings }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "atoll.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      authorization:
        credentials: { name: {{ include "atoll.secretName" . }}, key: metrics-token }
      # The alert rules and the dashboard expect one job per region.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ quote $settings.region }} }
      {{- with $settings.tls }}
      scheme: https
      tlsConfig:
        serverName: {{ $settings.region }}.atoll.internal
        ca:
          secret: { name: {{ include "atoll.secretName" $ }}, key: {{ base .ca | quote }} }
      {{- end }}
{{- end }}
