apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-doctor
  # Without the labels of the selector: the Services would send requests to it.
  labels:
    app.kubernetes.io/name: atoll-doctor
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: test
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  restartPolicy: Never
  {{- include "atoll.pod" . | nindent 2 }}
  containers:
    - name: doctor
      command: [node, /app/apps/region/dist/bundle/doctor.js]
      {{- include "atoll.container" . | nindent 6 }}
