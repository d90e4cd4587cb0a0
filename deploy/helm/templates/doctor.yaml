{{- /* If the doctor fails with the new image, settings and schema, Helm changes nothing. A rollback does not wait for it. */}}
{{- $events := "pre-install,pre-upgrade,test" }}
# Helm creates the ConfigMap of the region only after the hooks.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-doctor
  labels:
    app.kubernetes.io/name: atoll-doctor
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: '-1'
{{ include "atoll.files" . }}
---
# It stays until the next run, for `kubectl logs`.
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-doctor
  # Without the labels of the selector: the Services would send requests to it.
  labels:
    app.kubernetes.io/name: atoll-doctor
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-output-log-policy: hook-failed
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  restartPolicy: Never
  {{- include "atoll.pod" . | nindent 2 }}
  {{- /* It must also run when every node has a pod of the region. */}}
  {{- with omit (.Values.affinity | default dict) "podAntiAffinity" }}
  affinity: {{ toJson . }}
  {{- end }}
  volumes:
    - name: settings
      configMap: { name: {{ .Release.Name }}-doctor }
    {{- include "atoll.secretVolumes" . | nindent 4 }}
  containers:
    - name: doctor
      command: [node, /app/apps/region/dist/bundle/doctor.js]
      {{- include "atoll.container" . | nindent 6 }}
      resources:
        # It must also run where one more pod of the region does not fit.
        requests: { cpu: 50m, memory: 128Mi }
        # Those of the region, because the doctor checks the limit of the memory.
        limits: {{ toJson .Values.resources.limits }}
