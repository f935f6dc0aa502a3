{{/*
The first two templates take .root and .component. Under --reuse-values, the values jobPodLabels,
jobPodAnnotations and jobAffinity can be absent.
*/}}

{{/*
The metadata of a Job's pod. podLabels and podAnnotations do not apply: they may add the pod to a
Service, or inject a sidecar that keeps the Job from completing.
*/}}
{{- define "coordd.jobPodMetadata" -}}
{{- $labels := set (include "coordd.instanceLabels" .root | fromYaml) "app.kubernetes.io/component" .component -}}
labels: {{- merge $labels (.root.Values.jobPodLabels | default dict) | toYaml | nindent 2 }}
{{- with .root.Values.jobPodAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The spec of a Job's pod, without its containers and volumes. */}}
{{- define "coordd.jobPodSpec" -}}
{{- $affinity := deepCopy (.root.Values.jobAffinity | default dict) -}}
{{- if and .root.Values.nodeAffinity (not (hasKey $affinity "nodeAffinity")) -}}
  {{- $_ := set $affinity "nodeAffinity" .root.Values.nodeAffinity -}}
{{- end -}}
{{- if and (has .component (list "backup" "bind" "restore")) (not (hasKey $affinity "podAffinity")) -}}
  {{- $_ := set $affinity "podAffinity" (include "coordd.toolboxAffinity" .root | fromYaml) -}}
{{- end -}}
{{- /* Only an empty podAntiAffinity removes this protection. */ -}}
{{- if and (eq .component "restore") (or $affinity.podAntiAffinity (not (hasKey $affinity "podAntiAffinity"))) -}}
  {{- $rules := $affinity.podAntiAffinity | default dict -}}
  {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" -}}
  {{- $terms := append (get $rules $key | default list) (include "coordd.anyMemberTerm" .root | fromYaml) -}}
  {{- $_ := set $affinity "podAntiAffinity" (set $rules $key $terms) -}}
{{- end -}}
{{ include "coordd.pod" .root }}
restartPolicy: Never
{{- with $affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* While the toolbox runs, only its node can mount the backup volume. */}}
{{- define "coordd.toolboxAffinity" -}}
preferredDuringSchedulingIgnoredDuringExecution:
  - weight: 100
    podAffinityTerm:
      topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels:
          {{- include "coordd.instanceLabels" . | nindent 10 }}
          app.kubernetes.io/component: toolbox
{{- end -}}

{{/*
All Linux nodes have the same value of this label, so the scheduler starts no restore while a member's
pod exists, even a deleted one. That also holds where Helm cannot query the API server.
*/}}
{{- define "coordd.anyMemberTerm" -}}
topologyKey: kubernetes.io/os
labelSelector:
  matchLabels: {{- include "coordd.selector" . | nindent 4 }}
{{- end -}}
