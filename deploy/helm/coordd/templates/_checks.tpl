{{/* Checks that need only the values. */}}
{{- define "coordd.checkValues" -}}
{{- $v := .Values -}}
{{- $replicas := int $v.replicas -}}
{{- $size := int $v.bootstrap.size -}}
{{- if eq (mod $replicas 2) 0 -}}
  {{- fail (printf "replicas must be odd: %d members tolerate no more failures than %d; use %d or %d" $replicas (sub $replicas 1) (sub $replicas 1) (add1 $replicas)) -}}
{{- end -}}
{{- if eq (mod $size 2) 0 -}}
  {{- fail (printf "bootstrap.size must be odd, but is %d" $size) -}}
{{- end -}}
{{- if lt $replicas $size -}}
  {{- fail (printf "replicas (%d) must be at least bootstrap.size (%d), which is fixed at install; for a new, smaller cluster, set bootstrap.size=%d" $replicas $size $replicas) -}}
{{- end -}}
{{- if and (eq $size 1) (gt $replicas 1) (not $v.bootstrap.joinOnly) -}}
  {{- fail "with bootstrap.size=1, the first pod would form a second cluster if it lost its volume during a partition: to grow a running cluster, also set bootstrap.joinOnly=true; for a new one, set bootstrap.size=3" -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" (include "coordd.name" .)) -}}
  {{- fail (printf "%q is not a valid Service name: set fullnameOverride to a name that starts with a letter and has no dots" (include "coordd.name" .)) -}}
{{- end -}}
{{- if and $v.tls.existingSecret $v.tls.certManager.issuerRef.name -}}
  {{- fail "tls.existingSecret and tls.certManager.issuerRef.name are both set; choose one" -}}
{{- end -}}
{{- if not (or $v.insecure (include "coordd.tls" .)) -}}
  {{- fail "TLS is not configured: set tls.existingSecret to a Secret with certificates from `coordd pki`, or set tls.certManager.issuerRef.name; for a trial without TLS or users, set insecure=true (see docs/kubernetes.md)" -}}
{{- end -}}
{{- if not (or $v.insecure $v.auth.existingSecret) -}}
  {{- fail "users are not configured: set auth.existingSecret to a Secret with the keys users.yaml and admin-password (see docs/kubernetes.md)" -}}
{{- end -}}
{{- range $key, $_ := $v.config -}}
  {{- if has $key (list "leave-on-stop" "failure-detector") -}}
    {{- fail (printf "config.%s is not supported: a pod that restarts would be removed from the cluster permanently" $key) -}}
  {{- end -}}
  {{- if eq $key "client-tls-ca" -}}
    {{- fail "config.client-tls-ca is not supported: set tls.clientCA, which also mounts the file" -}}
  {{- end -}}
  {{- if regexMatch "^(config|name|cluster|data-dir|peers|join|insecure|standby|console-token-file|node-tls-.*|nats-.*|.*-listen|.*-advertise)$" $key -}}
    {{- fail (printf "config.%s is not supported: the chart controls this setting" $key) -}}
  {{- end -}}
{{- end -}}
{{- range $v.extraEnv -}}
  {{- if hasPrefix "COORDD_" .name -}}
    {{- fail (printf "extraEnv must not set %s: put settings of coordd in config" .name) -}}
  {{- end -}}
{{- end -}}
{{- include "coordd.checkClientCAValues" . -}}
{{- include "coordd.checkRestoreValues" . -}}
{{- include "coordd.checkFinishValues" . -}}
{{- end -}}

{{/* Fails unless the Secret .name, set by the value .value, has all .keys. */}}
{{- define "coordd.checkSecret" -}}
{{- $secret := lookup "v1" "Secret" .namespace .name -}}
{{- if not $secret -}}
  {{- fail (printf "Secret %q (%s) does not exist in namespace %q: create it with the keys %s, or set preflight=false if a controller creates it later" .name .value .namespace (join ", " .keys)) -}}
{{- end -}}
{{- $data := $secret.data | default dict -}}
{{- $missing := list -}}
{{- range .keys }}{{ if not (get $data .) }}{{ $missing = append $missing . }}{{ end }}{{ end -}}
{{- if $missing -}}
  {{- fail (printf "Secret %q (%s) lacks the keys %s; add them first (see docs/kubernetes.md)" .name .value (join ", " $missing)) -}}
{{- end -}}
{{- if hasKey $data "ca.key" -}}
  {{- fail (printf "Secret %q (%s) contains ca.key, which can issue a certificate for any member; remove that key" .name .value) -}}
{{- end -}}
{{- if get $data "admin-password" | b64dec | hasSuffix "\n" -}}
  {{- fail (printf "admin-password in Secret %q ends with a newline, which would be sent as part of the password; create the key with --from-literal" .name) -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkSecrets" -}}
{{- $namespace := .Release.Namespace -}}
{{- with .Values.tls.existingSecret -}}
  {{- $keys := list "ca.crt" -}}
  {{- range $i := until (int $.Values.replicas) -}}
    {{- $pod := printf "%s-%d" (include "coordd.name" $) $i -}}
    {{- $keys = concat $keys (list (print $pod ".crt") (print $pod ".key")) -}}
  {{- end -}}
  {{- include "coordd.checkSecret" (dict "namespace" $namespace "name" . "value" "tls.existingSecret" "keys" $keys) -}}
{{- end -}}
{{- with .Values.auth.existingSecret -}}
  {{- $keys := list "users.yaml" "admin-password" -}}
  {{- if include "coordd.readToken" $ }}{{ $keys = append $keys "read-token" }}{{ end -}}
  {{- include "coordd.checkSecret" (dict "namespace" $namespace "name" . "value" "auth.existingSecret" "keys" $keys) -}}
{{- end -}}
{{- end -}}

{{/* Compares the values with the StatefulSet and with the volumes, which outlive a release. */}}
{{- define "coordd.checkInstalled" -}}
{{- $v := .Values -}}
{{- $name := include "coordd.name" . -}}
{{- $installed := include "coordd.installedReplicas" . | int -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- include "coordd.checkRestore" . -}}
{{- $fixed := list (dig "spec" "selector" "matchLabels" dict $set) -}}
{{- $stale := list -}}
{{- $surplus := list -}}
{{- range $i := until 9 -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $i) -}}
    {{- $labels := .metadata.labels | default dict -}}
    {{- $fixed = append $fixed $labels -}}
    {{- if and $installed (ge $i $installed) (lt $i (int $v.replicas)) (not .metadata.deletionTimestamp) -}}
      {{- $stale = append $stale .metadata.name -}}
    {{- end -}}
    {{- if and (not $set) (ge $i (int $v.replicas)) (not .metadata.deletionTimestamp) -}}
      {{- $surplus = append $surplus .metadata.name -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $labels := $fixed -}}
  {{- range $label, $value := dict "coordd-bootstrap-size" (list "bootstrap.size" $v.bootstrap.size) "coordd-cluster" (list "cluster" $v.cluster) -}}
    {{- $was := get $labels $label -}}
    {{- if and $was (ne $was (toString (last $value))) -}}
      {{- fail (printf "%s cannot change from %s to %v: the value is fixed at install and recorded on the data volumes; set %s=%s, and scale with replicas" (first $value) $was (last $value) (first $value) $was) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if $stale -}}
  {{- fail (printf "cannot scale up: a removed member can rejoin only with an empty volume; confirm that `coordd member ls` does not list these pods, then run: kubectl -n %s delete pvc %s" .Release.Namespace (join " " $stale)) -}}
{{- end -}}
{{- /* An install runs no hook, so members without a pod would remain voters. */ -}}
{{- if $surplus -}}
  {{- fail (printf "replicas is %d, but the claims %s may belong to members, which would count toward the quorum without a pod: install with the previous replicas and then scale down, or delete these claims if their members were removed" (int $v.replicas) (join " " $surplus)) -}}
{{- end -}}
{{- end -}}

{{/* Under a new name, the pods would get empty volumes and form a new cluster. */}}
{{- define "coordd.checkName" -}}
{{- $name := include "coordd.name" . -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
  {{- $labels := .metadata.labels | default dict -}}
  {{- $was := regexReplaceAll "^data-(.*)-[0-9]+$" .metadata.name "${1}" -}}
  {{- if and (hasKey $labels "coordd-cluster") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (ne $was .metadata.name) (ne $was $name) (not .metadata.deletionTimestamp) -}}
    {{- fail (printf "the object name cannot change from %s to %s: the pods would form a new, empty cluster instead of using the claim %s; set fullnameOverride=%s" $was $name .metadata.name $was) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
