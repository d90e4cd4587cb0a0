{{- $settings := fromYaml .Values.settings }}
{{- if and .Values.settings (not (hasKey $settings "region")) }}
{{- fail "settings must be the content of the settings file of a region: use --set-file settings=deployment/us/settings.yaml" }}
{{- end }}
{{- range $name := list "postgresUrl" "tokens" "peerKeys" "signingKey" }}
{{- if hasKey $settings $name }}
{{- fail (printf "the secret %s would be in a ConfigMap: put it in a file of the Secret, and set %sFile: secrets/FILE" $name $name) }}
{{- end }}
{{- end }}
{{- range $login := $settings.kafkaSasl }}
{{- if hasKey $login "password" }}
{{- fail "a password of kafkaSasl would be in a ConfigMap: put it in a file of the Secret, and set passwordFile: secrets/FILE" }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "atoll.configMapName" . }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    # If the pods of the next revision do not start, those of this revision serve on, and may have to start
    # again.
    helm.sh/resource-policy: keep
immutable: true
{{ include "atoll.files" . }}
