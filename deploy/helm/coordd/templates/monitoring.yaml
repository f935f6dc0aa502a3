{{- $job := printf "coordd/%s/%s" .Release.Namespace (include "coordd.name" .) }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "coordd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "coordd.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "coordd.instanceLabels" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    {{- /* An endpoint takes one CA file, so each pod needs an endpoint if the CAs can differ. */}}
    {{- $perPod := eq (include "coordd.memberCAs" .) "true" }}
    {{- range $i := until (ternary (int .Values.replicas) 1 $perPod) }}
    {{- $pod := printf "%s-%d" (include "coordd.name" $) $i }}
    {{- with $ }}
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if include "coordd.tls" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "coordd.host" . }}
        ca:
          secret: {name: {{ ternary (print $pod "-tls") (include "coordd.caSecret" .) $perPod | quote }}, key: ca.crt}
      {{- end }}
      {{- if include "coordd.readToken" . }}
      authorization:
        type: Bearer
        credentials: {name: {{ .Values.auth.existingSecret | quote }}, key: read-token}
      {{- end }}
      relabelings:
        # The alert rules need one job per cluster, with a name that starts with "coordd".
        - {action: replace, targetLabel: job, replacement: {{ $job | quote }}}
        # A pod's address changes at every restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- if $perPod }}
        - {action: keep, regex: {{ $pod }}, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- end }}
      {{- if .Values.backup.enabled }}
      metricRelabelings:
        # Enables the alert CoorddNoBackup, even if another release installs the rules.
        - action: replace
          sourceLabels: [__name__]
          regex: coordd_backup_last_success_timestamp_seconds
          targetLabel: scheduled
          replacement: "true"
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- $hours := .Values.prometheusRule.backupMaxAgeHours | default 26 | int }}
{{- $rules := .Files.Get "files/alerts.yml" | replace "> 26 * 3600" (printf "> %d * 3600" $hours) | replace "for: 26h" (printf "for: %dh" $hours) | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coordd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "coordd.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- if .Values.serviceMonitor.enabled }}
{{- $series := printf "coordd_has_leader{job=%q, namespace=%q}" $job .Release.Namespace }}
---
# The shared rule knows only the clusters that had metrics within seven days. This rule covers a
# release that never had any, and takes over a day before the shared rule resolves.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coordd.name" . }}-absent
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "coordd.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec:
  groups:
    - name: {{ $job | quote }}
      rules:
        {{- range (first $rules.groups).rules }}
        {{- if eq .alert "CoorddMetricsAbsent" }}
        {{- merge (dict "expr" (printf "absent_over_time(%s[6d])" $series) "for" "15m") . | list | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
{{- end }}
{{- end }}
