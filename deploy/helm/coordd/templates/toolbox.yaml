{{- if .Values.backup.toolbox }}
{{- $pod := dict "root" . "component" "toolbox" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "coordd.name" . }}-toolbox
  namespace: {{ .Release.Namespace | quote }}
  {{- include "coordd.jobPodMetadata" $pod | nindent 2 }}
spec:
  {{- include "coordd.jobPodSpec" $pod | nindent 2 }}
  # A forgotten pod must not keep the volume attached to its node.
  activeDeadlineSeconds: 3600
  containers:
    - name: toolbox
      {{- include "coordd.container" . | nindent 6 }}
      # The image has no `sleep`. This command waits for input that never arrives.
      args: [snapshot, inspect, "-"]
      stdin: true
      # `snapshot inspect` loads the whole state, as a member does.
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - {name: backup, mountPath: /backup}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: backup
      persistentVolumeClaim: {claimName: {{ include "coordd.backupClaim" . | quote }}}
    - name: tmp
      emptyDir: {}
{{- end }}
