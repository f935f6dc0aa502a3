{{- if .Values.restore.file }}
{{- $pod := printf "%s-0" (include "coordd.name" .) }}
# The StatefulSet finds this claim by its name once restore.file is unset.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "coordd.fixedLabels" . | nindent 4 }}
    coordd-restored-domain: {{ int .Values.restore.domain | quote }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "coordd.claim" .Values.persistence | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "coordd.name" . }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    {{- $job := dict "root" . "component" "restore" }}
    metadata: {{- include "coordd.jobPodMetadata" $job | nindent 6 }}
    spec:
      {{- include "coordd.jobPodSpec" $job | nindent 6 }}
      containers:
        - name: restore
          {{- include "coordd.container" . | nindent 10 }}
          args:
            - snapshot
            - restore
            - /backup/{{ .Values.restore.file }}
            - --name={{ $pod }}
            - --cluster={{ .Values.cluster }}
            - --data-dir=/var/lib/coordd/data
            - --peer-advertise={{ $pod }}.{{ include "coordd.podDomain" . }}:8410
            - --domain={{ int .Values.restore.domain }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coordd}
            - {name: backup, mountPath: /backup, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $pod }}}
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "coordd.backupClaim" . | quote }}}
{{- end }}
