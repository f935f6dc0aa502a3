{{/* Comparisons of rendered objects with those that the API server stores. */}}

{{/* A scalar in a form that is equal for equal quantities, such as 1.5Gi and 1536Mi. */}}
{{- define "coordd.canonical" -}}
{{- $text := toJson . | trimAll "\"" -}}
{{- $number := regexFind "^[0-9]{1,18}(\\.[0-9]+)?" $text -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := get $units (trimPrefix $number $text) -}}
{{- if and $number $unit }}{{ mulf $number $unit | printf "%.3f" }}{{ else }}{{ $text }}{{ end -}}
{{- end -}}

{{/* Not empty if .want sets a field to another value than .live, which also holds defaults. */}}
{{- define "coordd.differs" -}}
{{- if kindIs "map" .want -}}
  {{- range $key, $value := .want -}}
    {{- include "coordd.differs" (dict "want" $value "live" (get ($.live | default dict) $key)) -}}
  {{- end -}}
{{- else if kindIs "slice" .want -}}
  {{- if ne (len .want) (len (.live | default list)) -}}
    true
  {{- else -}}
    {{- range $i, $value := .want -}}
      {{- include "coordd.differs" (dict "want" $value "live" (index $.live $i)) -}}
    {{- end -}}
  {{- end -}}
{{- else if or .want .live -}}
  {{- if ne (include "coordd.canonical" .want) (include "coordd.canonical" .live) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
The paths below .path at which .want changes a field of .live that .owned lists. .owned has the
format of managedFields: "f:NAME" is a field, and "k:JSON" selects an item of a list.
*/}}
{{- define "coordd.conflicts" -}}
{{- range $key, $owned := .owned -}}
  {{- $name := regexReplaceAll "^[fk]:" $key "" -}}
  {{- $next := dict "owned" $owned "path" (printf "%s.%s" $.path $name) -}}
  {{- range $side, $value := pick $ "want" "live" -}}
    {{- if and (hasPrefix "f:" $key) (kindIs "map" $value) -}}
      {{- if hasKey $value $name }}{{ $_ := set $next $side (get $value $name) }}{{ end -}}
    {{- else if and (hasPrefix "k:" $key) (kindIs "slice" $value) -}}
      {{- range $item := $value -}}
        {{- /* The chart leaves the protocol of a port at its default. */ -}}
        {{- if not (include "coordd.differs" (dict "want" (omit (fromJson $name) "protocol") "live" $item)) -}}
          {{- $_ := set $next $side $item -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if hasKey $next "want" }}{{ include "coordd.conflicts" $next }}{{ end -}}
{{- else -}}
  {{- if include "coordd.differs" . }} {{ .path }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The release's objects without its hooks, as a JSON array. */}}
{{- define "coordd.objects" -}}
{{- $objects := list -}}
{{- range $file := list "statefulset" "services" "poddisruptionbudget" "certificates" "monitoring" "backup" -}}
  {{- range include (printf "%s/%s.yaml" $.Template.BasePath $file) $ | splitList "\n---\n" -}}
    {{- $object := fromYaml . -}}
    {{- if $object.kind }}{{ $objects = append $objects $object }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- toJson $objects -}}
{{- end -}}
