{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "coordd.backupClaim" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "coordd.claim" .Values.backup | nindent 2 }}
{{- end }}
{{- if and .Values.backup.enabled (not .Values.restore.file) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "coordd.name" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        {{- $job := dict "root" . "component" "backup" }}
        metadata: {{- include "coordd.jobPodMetadata" $job | nindent 10 }}
        spec:
          {{- include "coordd.jobPodSpec" $job | nindent 10 }}
          containers:
            - name: backup
              {{- include "coordd.container" . | nindent 14 }}
              args: [snapshot, save, /backup, --keep={{ int .Values.backup.keep }}, --timeout=30s]
              env: {{- include "coordd.clientEnv" . | nindent 16 }}
              resources: {{- toYaml .Values.jobResources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if include "coordd.tls" . }}
                - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ include "coordd.backupClaim" . | quote }}}
            {{- if include "coordd.tls" . }}
            {{- include "coordd.caVolume" . | nindent 12 }}
            {{- end }}
{{- end }}
