{{- range $use, $service := .Values.services }}
{{- $annotations := deepCopy ($service.annotations | default dict) }}
{{- if eq $service.type "LoadBalancer" }}
{{- if not $service.loadBalancerSourceRanges }}
{{- fail (printf "the load balancer would accept every address: add --set 'services.%s.loadBalancerSourceRanges={10.20.0.0/16}', with the networks of its callers, which must not contain the pod network of this cluster" $use) }}
{{- end }}
{{- if $service.internal }}
{{- $annotations = merge $annotations (include "atoll.internalLoadBalancer" $ | fromYaml) }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: "{{ $.Release.Name }}{{ if eq $use "admin" }}-admin{{ end }}"
  labels: {{- include "atoll.labels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- if and (eq $service.type "LoadBalancer") $.Values.networkPolicy.enabled }}
  # Otherwise the NetworkPolicy sees the address of a node, and not that of the caller.
  externalTrafficPolicy: Local
  {{- end }}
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
