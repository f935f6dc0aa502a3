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
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if include "coordd.tls" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "coordd.host" . }}
        ca:
          secret: {name: {{ include "coordd.caSecret" . | quote }}, key: ca.crt}
      {{- end }}
      {{- if include "coordd.readToken" . }}
      authorization:
        type: Bearer
        credentials: {name: {{ .Values.auth.existingSecret | quote }}, key: read-token}
      {{- end }}
      relabelings:
        # The alert rules need one job per cluster, with a name that starts with "coordd".
        - {action: replace, targetLabel: job, replacement: coordd/{{ .Release.Namespace }}/{{ include "coordd.name" . }}}
        # A pod's address changes at every restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coordd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "coordd.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
