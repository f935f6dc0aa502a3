{{/* 45 characters leave room for "-backup" in a CronJob's name, which is limited to 52. */}}
{{- define "coordd.name" -}}
{{- $default := ternary .Release.Name (printf "%s-coordd" .Release.Name) (contains "coordd" .Release.Name) -}}
{{- .Values.fullnameOverride | default $default | trunc 45 | trimSuffix "-" -}}
{{- end -}}

{{/*
The DNS name of the client Service. An address to connect to appends a dot to this name or to a
pod's, so that no resolver tries the node's search domains. Certificates have no dot, and neither do
the addresses that members store or advertise: some clients reject the dot in a TLS name.
*/}}
{{- define "coordd.host" -}}
{{ include "coordd.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "coordd.natsScheme" -}}
{{ if include "coordd.tls" . }}tls{{ else }}nats{{ end }}
{{- end -}}

{{- define "coordd.serviceURL" -}}
{{ include "coordd.natsScheme" . }}://{{ include "coordd.host" . }}.:4222
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "coordd.podDomain" -}}
{{ include "coordd.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "coordd.instanceLabels" -}}
app.kubernetes.io/name: coordd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "coordd.labels" -}}
{{ include "coordd.instanceLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | trunc 63 | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | quote }}
{{- end -}}

{{/* Selects the members, but not the pods of Jobs. */}}
{{- define "coordd.selector" -}}
{{ include "coordd.instanceLabels" . }}
app.kubernetes.io/component: server
{{- end -}}

{{/*
The StatefulSet's selector. A selector is immutable, so the API server rejects a change of these
values even if the preflight checks cannot run.
*/}}
{{- define "coordd.fixedLabels" -}}
{{ include "coordd.selector" . }}
coordd-cluster: {{ .Values.cluster | quote }}
coordd-bootstrap-size: {{ .Values.bootstrap.size | quote }}
{{- end -}}

{{/* These three return "true" or an empty string. */}}
{{- define "coordd.tls" -}}
{{- if or .Values.tls.existingSecret .Values.tls.certManager.issuerRef.name }}true{{ end -}}
{{- end -}}

{{- define "coordd.readToken" -}}
{{- if and .Values.auth.existingSecret (or .Values.auth.readToken .Values.serviceMonitor.enabled) }}true{{ end -}}
{{- end -}}

{{- define "coordd.connected" -}}
{{- /* An empty list is a non-empty object, whereas `helm template` returns nothing. */ -}}
{{- if .Values.preflight }}{{ if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}{{ end -}}
{{- end -}}

{{/* The number of members before this upgrade, or 0 if unknown. `kubectl scale` removes none. */}}
{{- define "coordd.installedReplicas" -}}
{{- $set := dict -}}
{{- if .Values.preflight }}{{ $set = lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coordd.name" .) }}{{ end -}}
{{- max (dig "spec" "replicas" 0 $set) (dig "metadata" "annotations" "coordd-replicas" 0 $set) -}}
{{- end -}}

{{- define "coordd.caSecret" -}}
{{- .Values.tls.existingSecret | default .Values.tls.certManager.caSecret | default (printf "%s-0-tls" (include "coordd.name" .)) -}}
{{- end -}}

{{/*
"true" if pods trust the CA in every member's Secret. cert-manager reissues no certificate when it
renews a CA, so the Secrets can hold different CAs for months.
*/}}
{{- define "coordd.memberCAs" -}}
{{- if and .Values.tls.certManager.issuerRef.name (not .Values.tls.certManager.caSecret) }}true{{ end -}}
{{- end -}}

{{/* The sources of a projected volume that put those CAs into the directory ca.d. */}}
{{- define "coordd.memberCASources" -}}
{{- $sources := list -}}
{{- range $i := until 9 -}}
  {{- $pod := printf "%s-%d" (include "coordd.name" $) $i -}}
  {{- $item := dict "key" "ca.crt" "path" (printf "ca.d/%s.crt" $pod) -}}
  {{- $sources = append $sources (dict "secret" (dict "name" (print $pod "-tls") "optional" true "items" (list $item))) -}}
{{- end -}}
{{- toYaml $sources -}}
{{- end -}}

{{/* The annotations of a hook for .events. Helm runs the lowest .weight first. */}}
{{- define "coordd.hook" -}}
helm.sh/hook: {{ .events }}
helm.sh/hook-weight: {{ quote .weight }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{- define "coordd.backupClaim" -}}
{{- .Values.backup.existingClaim | default (printf "%s-backup" (include "coordd.name" .)) -}}
{{- end -}}

{{/*
The addresses of the first .count pods, each in .format. A count must not depend on `replicas`, or
scaling would restart every pod.
*/}}
{{- define "coordd.addresses" -}}
{{- range $i := until .count -}}
{{- if $i }},{{ end }}{{ printf $.format (printf "%s-%d.%s" (include "coordd.name" $.root) $i (include "coordd.podDomain" $.root)) -}}
{{- end -}}
{{- end -}}

{{/* The environment that connects the CLI as the admin user. */}}
{{- define "coordd.clientEnv" -}}
- name: COORDD_NATS_URL
  value: {{ include "coordd.addresses" (dict "root" . "count" 3 "format" (print (include "coordd.natsScheme" .) "://%s.:4222")) | quote }}
{{- if include "coordd.memberCAs" . }}
{{- /* These variables replace the system's CAs, which the CLI uses without --tls-ca. */}}
- {name: SSL_CERT_FILE, value: /etc/coordd/tls/ca.crt}
- {name: SSL_CERT_DIR, value: /etc/coordd/tls/ca.d}
{{- else if include "coordd.tls" . }}
- name: COORDD_TLS_CA
  value: /etc/coordd/tls/ca.crt
{{- end }}
{{- with .Values.auth.existingSecret }}
- name: COORDD_USER
  value: {{ $.Values.auth.adminUser | quote }}
- name: COORDD_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: admin-password}
{{- end }}
{{- end -}}

{{/* A volume with the CA certificates but no private key, for Jobs. */}}
{{- define "coordd.caVolume" -}}
- name: tls
  {{- if include "coordd.memberCAs" . }}
  projected:
    defaultMode: 288 # 0440
    sources:
      - secret:
          name: {{ include "coordd.caSecret" . | quote }}
          items: [{key: ca.crt, path: ca.crt}]
      {{- include "coordd.memberCASources" . | nindent 6 }}
  {{- else }}
  secret:
    secretName: {{ include "coordd.caSecret" . | quote }}
    defaultMode: 288 # 0440
    items: [{key: ca.crt, path: ca.crt}]
  {{- end }}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "coordd.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "coordd.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "coordd.imageTag" .) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}

{{/* The spec of a claim, from `persistence` or `backup`. */}}
{{- define "coordd.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end -}}
