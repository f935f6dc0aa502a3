{{- if and .Values.scaleDown.enabled (not .Values.restore.file) }}
{{- $name := include "coordd.name" . }}
{{- /*
The Job needs a quorum, so an upgrade that is known to delete no pod skips it: that upgrade may be
the fix for an outage. A rollback runs the hooks stored with its target revision, which cannot know
the later replica count.
*/}}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- if and (include "coordd.connected" .) (le (include "coordd.installedReplicas" . | int) (int .Values.replicas)) }}
{{- $events = "pre-rollback" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-scale-down
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  members.yaml: |
    members:
      {{- range $i := until (int .Values.replicas) }}
      - {name: {{ $name }}-{{ $i }}, address: "{{ $name }}-{{ $i }}.{{ include "coordd.podDomain" $ }}:8410"}
      {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  # Below Helm's default timeout, so that the Job removes no member after Helm has reported failure.
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        {{- include "coordd.instanceLabels" . | nindent 8 }}
        app.kubernetes.io/component: scale-down
    spec:
      {{- include "coordd.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: scale-down
          {{- include "coordd.container" . | nindent 10 }}
          args: [member, apply, /etc/coordd/members/members.yaml, --remove-only, --wait=1m, --timeout=15s]
          env: {{- include "coordd.clientEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
          volumeMounts:
            - {name: members, mountPath: /etc/coordd/members, readOnly: true}
            {{- if include "coordd.tls" . }}
            - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: members
          configMap: {name: {{ $name }}-scale-down}
        {{- if include "coordd.tls" . }}
        {{- include "coordd.caVolume" . | nindent 8 }}
        {{- end }}
{{- end }}
