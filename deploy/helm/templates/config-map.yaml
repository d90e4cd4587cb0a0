{{- $settings := fromYaml .Values.settings }}
{{- if and .Values.settings (not (hasKey $settings "region")) }}
{{- fail "settings must be the content of the settings file of a region: use --set-file settings=deployment/us/settings.yaml" }}
{{- end }}
{{- range $name := list "postgresUrl" "tokens" "peerKeys" "signingKey" }}
{{- if hasKey $settings $name }}
{{- fail (printf "the secret %s would be in a ConfigMap: put it into a file of the Secret, and set %sFile: secrets/FILE" $name $name) }}
{{- end }}
{{- end }}
{{- range $login := $settings.kafkaSasl }}
{{- if hasKey $login "password" }}
{{- fail "a password of kafkaSasl would be in a ConfigMap: put it into a file of the Secret, and set passwordFile: secrets/FILE" }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
data:
  settings.yaml: {{ required "add --set-file settings=deployment/us/settings.yaml" .Values.settings | toJson }}
binaryData:
  atoll.config.js: {{ required "add --set-file schema=deployment/us/atoll.config.js, which `atoll build` writes" .Values.schema | b64enc | quote }}
