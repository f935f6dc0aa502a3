{{- /*
A removal of members cannot be undone. Before the removal, the API server and its admission policies
therefore validate copies of the workloads. The copies start no pod.
*/}}
{{- if and .Values.scaleDown.enabled (include "coordd.shrinks" .) (not (include "coordd.forced" .)) }}
{{- range include "coordd.objects" . | fromJsonArray }}
{{- if or (eq .kind "StatefulSet") (and (eq .kind "CronJob") (hasSuffix "-backup" .metadata.name)) }}
{{- $_ := set .metadata "name" (printf "%s-check" (include "coordd.name" $)) }}
{{- $_ = set .metadata "annotations" (include "coordd.hook" (dict "events" "pre-upgrade" "weight" -3) | fromYaml) }}
{{- if eq .kind "CronJob" }}
{{- $_ = set .spec "suspend" true }}
{{- else }}
{{- $_ = set .spec "replicas" 0 }}
{{- $_ = set .spec.selector.matchLabels "app.kubernetes.io/component" "check" }}
{{- $_ = set .spec.template.metadata.labels "app.kubernetes.io/component" "check" }}
{{- end }}
---
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end }}
