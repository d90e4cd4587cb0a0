{{- $beforeChange := "pre-install,pre-upgrade" }}
{{- $newFiles := printf "%s-doctor" .Release.Name }}
# Helm creates the ConfigMap of the region only after the hooks.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $newFiles }}
  labels:
    app.kubernetes.io/name: atoll-doctor
  annotations:
    helm.sh/hook: {{ $beforeChange }}
    helm.sh/hook-weight: '-1'
{{ include "atoll.files" . }}
{{- /*
RELEASE-doctor checks the new image, settings and schema. If it fails, Helm changes nothing. A rollback does not run it.
RELEASE-test checks those of the current revision. Each pod stays until its next run, for `kubectl logs`.
*/}}
{{- range $name, $hook := dict "doctor" $beforeChange "test" "test" }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  # Without the labels of the selector: the Services would send requests to it.
  labels:
    app.kubernetes.io/name: atoll-doctor
    {{- with $.Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: {{ $hook }}
    {{- if eq $name "doctor" }}
    helm.sh/hook-output-log-policy: hook-failed
    {{- end }}
    {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  restartPolicy: Never
  {{- include "atoll.pod" $ | nindent 2 }}
  {{- /* It must also run when every node has a pod of the region. */}}
  {{- with omit ($.Values.affinity | default dict) "podAntiAffinity" }}
  affinity: {{ toJson . }}
  {{- end }}
  volumes:
    - name: settings
      configMap: { name: {{ eq $name "doctor" | ternary $newFiles (include "atoll.configMapName" $) }} }
    {{- include "atoll.secretVolumes" $ | nindent 4 }}
  containers:
    - name: doctor
      command: [node, /app/apps/region/dist/bundle/doctor.js]
      {{- include "atoll.container" $ | nindent 6 }}
      resources:
        # It must also run where one more pod of the region does not fit.
        requests: { cpu: 50m, memory: 128Mi }
        # Those of the region, because the doctor checks the limit of the memory.
        limits: {{ toJson $.Values.resources.limits }}
{{- end }}
