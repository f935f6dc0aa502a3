{{- /*
A storage class may bind a claim only for its first pod, and `helm --wait` waits for that. A hook
would run too early or too late.
*/}}
{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) (not .Values.restore.file) }}
{{- $claim := dict }}
{{- if .Values.preflight }}
{{- $claim = lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "coordd.backupClaim" .) }}
{{- end }}
{{- if ne (dig "status" "phase" "" $claim) "Bound" }}
{{- $template := include "coordd.bindPod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job is immutable, so another pod needs another name. */}}
  name: {{ include "coordd.name" . }}-bind-{{ sha256sum $template | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
spec:
  template: {{- $template | nindent 4 }}
{{- end }}
{{- end }}

{{- define "coordd.bindPod" -}}
{{- $job := dict "root" . "component" "bind" -}}
metadata: {{- include "coordd.jobPodMetadata" $job | nindent 2 }}
spec:
  {{- include "coordd.jobPodSpec" $job | nindent 2 }}
  containers:
    - name: bind
      {{- include "coordd.container" . | nindent 6 }}
      # The image has no `true`.
      args: [version]
      resources: {{- toYaml .Values.jobResources | nindent 8 }}
      volumeMounts:
        - {name: backup, mountPath: /backup}
  volumes:
    - name: backup
      persistentVolumeClaim: {claimName: {{ include "coordd.backupClaim" . | quote }}}
{{- end }}
