{{- if and .Values.scaleDown.enabled (not .Values.restore.file) }}
{{- $replicas := int .Values.replicas }}
{{- $connected := include "coordd.connected" . }}
{{- /*
The Jobs need a quorum, so an upgrade that is known to delete no pod skips them: that upgrade may be
the fix for an outage. A rollback runs the hooks stored with its target revision, which cannot know
the later state.
*/}}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- if and $connected (not (include "coordd.shrinks" .)) }}
{{- $events = "pre-rollback" }}
{{- end }}
{{- include "coordd.memberHook" (dict "root" . "component" "scale-down" "events" $events "weight" 0 "members" (until $replicas) "flag" "--wait=1m") }}
{{- /*
The quorum check replaces coordd.checkQuorum where that template cannot run. A rollout starts with
the last pod. With an odd number of members, that pod can stop exactly if its removal would keep the
quorum. A dry run tests this condition for the members that remain after a scale-down. During a
scale-up, the last pod is not a member yet, so each smaller cluster size has a check of its own.
*/}}
{{- if gt $replicas 1 }}
{{- if or $connected (include "coordd.forced" .) }}
{{- $events = "pre-rollback" }}
{{- end }}
{{- range $last := untilStep (max 2 (sub .Values.bootstrap.size 1) | int) $replicas 2 }}
{{- $component := ternary "quorum-check" (printf "quorum-check-%d" (add1 $last)) (eq (add1 $last) $replicas) }}
{{- include "coordd.memberHook" (dict "root" $ "component" $component "events" $events "weight" -1 "members" (without (until $replicas) $last) "flag" "--dry-run") }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A hook Job that runs `member apply --remove-only` with .flag for the ordinals .members. */}}
{{- define "coordd.memberHook" }}
{{- $root := .root }}
{{- $name := include "coordd.name" $root }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ .component }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels: {{- include "coordd.labels" $root | nindent 4 }}
  annotations: {{- include "coordd.hook" (dict "events" .events "weight" -2) | nindent 4 }}
data:
  members.yaml: |
    members:
      {{- range $i := .members }}
      - {name: {{ $name }}-{{ $i }}, address: "{{ $name }}-{{ $i }}.{{ include "coordd.podDomain" $root }}:8410"}
      {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ .component }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels: {{- include "coordd.labels" $root | nindent 4 }}
  annotations: {{- include "coordd.hook" . | nindent 4 }}
spec:
  backoffLimit: 2
  # Below Helm's default timeout, so that the Job removes no member after Helm has reported failure.
  activeDeadlineSeconds: 240
  template:
    metadata: {{- include "coordd.jobPodMetadata" . | nindent 6 }}
    spec:
      {{- include "coordd.jobPodSpec" . | nindent 6 }}
      containers:
        - name: {{ .component }}
          {{- include "coordd.container" $root | nindent 10 }}
          args: [member, apply, /etc/coordd/members/members.yaml, --remove-only, {{ .flag }}, --timeout=15s]
          env: {{- include "coordd.clientEnv" $root | nindent 12 }}
          resources: {{- toYaml $root.Values.jobResources | nindent 12 }}
          volumeMounts:
            - {name: members, mountPath: /etc/coordd/members, readOnly: true}
            {{- if include "coordd.tls" $root }}
            - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: members
          configMap: {name: {{ $name }}-{{ .component }}}
        {{- if include "coordd.tls" $root }}
        {{- include "coordd.caVolume" $root | nindent 8 }}
        {{- end }}
{{- end }}
