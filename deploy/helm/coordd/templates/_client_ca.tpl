{{/* Logins with workload certificates. */}}

{{/*
The object with the client CAs, as YAML with kind, name, key and the value that names the object.
Empty without a client CA. Under --reuse-values, tls.clientCA or its key can be absent.
*/}}
{{- define "coordd.clientCA" -}}
{{- $ca := .Values.tls.clientCA | default dict -}}
{{- if and $ca.existingSecret $ca.existingConfigMap -}}
  {{- fail "tls.clientCA.existingSecret and tls.clientCA.existingConfigMap are both set; choose one" -}}
{{- end -}}
{{- range $kind := list "Secret" "ConfigMap" -}}
  {{- with get $ca (print "existing" $kind) -}}
    {{- dict "kind" $kind "name" . "key" ($ca.key | default "ca.crt") "value" (print "tls.clientCA.existing" $kind) | toYaml -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes the result of coordd.clientCA. Mounts one key, because a Secret may hold private keys. */}}
{{- define "coordd.clientCAVolume" -}}
- name: client-ca
  {{- if eq .kind "Secret" }}
  secret:
    secretName: {{ quote .name }}
  {{- else }}
  configMap:
    name: {{ quote .name }}
  {{- end }}
    defaultMode: 288 # 0440
    items: [{key: {{ quote .key }}, path: ca.crt}]
{{- end -}}

{{- define "coordd.checkClientCAValues" -}}
{{- if and (include "coordd.clientCA" .) (not (and (include "coordd.tls" .) .Values.auth.existingSecret)) -}}
  {{- fail "tls.clientCA requires TLS and users: set auth.existingSecret, and tls.existingSecret or tls.certManager.issuerRef.name" -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkClientCA" -}}
{{- with include "coordd.clientCA" . | fromYaml -}}
  {{- $object := lookup "v1" .kind $.Release.Namespace .name -}}
  {{- if not $object -}}
    {{- fail (printf "%s %q (%s) does not exist in namespace %q: create it with the key %s, or set preflight=false if a controller creates it later" .kind .name .value $.Release.Namespace .key) -}}
  {{- end -}}
  {{- if not (or (get ($object.data | default dict) .key) (get ($object.binaryData | default dict) .key)) -}}
    {{- fail (printf "%s %q (%s) lacks the key %s: add the key, or set tls.clientCA.key" .kind .name .value .key) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects certificate users with which a pod or a Job would fail. The nodes validate the rest. */}}
{{- define "coordd.checkCertificateUsers" -}}
{{- with $secret := .Values.auth.existingSecret -}}
  {{- $file := lookup "v1" "Secret" $.Release.Namespace $secret | dig "data" "users.yaml" "" | b64dec | fromYaml -}}
  {{- range $user := ternary $file.users list (kindIs "slice" $file.users) -}}
    {{- if and (kindIs "map" $user) $user.certificate -}}
      {{- if eq (toString $user.user) $.Values.auth.adminUser -}}
        {{- fail (printf "user %v (auth.adminUser) in Secret %q has a certificate, but the Jobs and hooks log in with admin-password: give that user a password instead" $user.user $secret) -}}
      {{- end -}}
      {{- range toStrings $user.certificate -}}
        {{- if not (or (hasPrefix "coordd://" .) (include "coordd.clientCA" $)) -}}
          {{- fail (printf "user %v in Secret %q has the certificate name %s, so the pods cannot start without a client CA: set tls.clientCA, or first remove the name" $user.user $secret .) -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
