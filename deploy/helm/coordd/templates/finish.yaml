{{- if include "coordd.finishes" . }}
{{- $job := dict "root" . "component" "finish" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "coordd.name" . }}-finish
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    # A rollback must never finish an upgrade, and a new cluster starts finished.
    helm.sh/hook: post-upgrade
    # The Job outlives its success, because its log can contain a warning.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The leader rejects the request while a member restarts.
  backoffLimit: 4
  # Below Helm's default timeout, so that the Job finishes nothing after Helm has reported failure.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "coordd.jobPodMetadata" $job | nindent 6 }}
    spec:
      {{- include "coordd.jobPodSpec" $job | nindent 6 }}
      containers:
        - name: finish
          {{- include "coordd.container" . | nindent 10 }}
          args: [upgrade, finish, --timeout=15s]
          env: {{- include "coordd.clientEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
          {{- if include "coordd.tls" . }}
          volumeMounts:
            - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
          {{- end }}
      {{- if include "coordd.tls" . }}
      volumes: {{- include "coordd.caVolume" . | nindent 8 }}
      {{- end }}
{{- end }}
