{{- include "coordd.checkValues" . -}}
{{- if include "coordd.connected" . -}}
{{- include "coordd.checkName" . -}}
{{- include "coordd.checkInstalled" . -}}
{{- include "coordd.checkSecrets" . -}}
{{- include "coordd.checkClientCA" . -}}
{{- include "coordd.checkCertificateUsers" . -}}
{{- if not .Values.restore.file }}{{ include "coordd.checkRollout" . }}{{ end -}}
{{- end -}}
