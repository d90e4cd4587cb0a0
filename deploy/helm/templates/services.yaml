{{- range $use, $service := .Values.services }}
---
apiVersion: v1
kind: Service
metadata:
  name: "{{ $.Release.Name }}{{ if eq $use "admin" }}-admin{{ end }}"
  labels: {{- include "atoll.labels" $ | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- if eq $use "admin" }}
  # A restored region is not ready until an operator and the other regions have reached it.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "atoll.selector" $ | nindent 4 }}
  {{- /* A service mesh takes the protocol from the name of a port, unless it is stated. */}}
  {{- $hasTls := hasKey (fromYaml $.Values.settings) "tls" }}
  ports:
    - { name: http, port: 7410, targetPort: http, appProtocol: {{ ternary "https" "http" $hasTls }} }
    - { name: grpc, port: 7420, targetPort: grpc, appProtocol: {{ ternary "tls" "grpc" $hasTls }} }
{{- end }}
