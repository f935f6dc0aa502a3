{{- define "coordd.checkRestoreValues" -}}
{{- $v := .Values -}}
{{- if and $v.restore.file (or (lt (int $v.restore.domain) 32768) (not $v.bootstrap.joinOnly)) -}}
  {{- fail "restore.file requires bootstrap.joinOnly=true and a restore.domain from 32768 to 65535 that none of your clusters has used" -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkRestore" -}}
{{- $v := .Values -}}
{{- $name := include "coordd.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and $v.restore.file $set -}}
  {{- fail (printf "restore.file is set, but StatefulSet %s exists: uninstall the release and delete its data volumes first" $name) -}}
{{- end -}}
{{- range $i := until 9 -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $i) -}}
    {{- $restored := dig "metadata" "labels" "coordd-restored-domain" "" . -}}
    {{- if and $v.restore.file (ne $restored (toString (int $v.restore.domain))) -}}
      {{- fail (printf "restore.file is set, but the claim %s of the old cluster exists: delete all data claims first, or old members could form a second cluster" .metadata.name) -}}
    {{- end -}}
    {{- if and $restored (not $v.bootstrap.joinOnly) -}}
      {{- fail "this cluster was restored from a backup: keep bootstrap.joinOnly=true" -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coordd.restoreNotes" -}}
{{- $name := include "coordd.name" . -}}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace -}}
Wait for the restore, and read its report:

  {{ $kubectl }} wait --for=condition=complete --timeout=10m job/{{ $name }}-restore
  {{ $kubectl }} logs job/{{ $name }}-restore

Then start the cluster: run `helm upgrade` with --reuse-values --set restore.file=
{{- end -}}

{{/* Only a warning, because moving a stopped member to a copy of its volume is safe. */}}
{{- define "coordd.volumeSnapshotWarning" -}}
{{- $copies := list -}}
{{- if include "coordd.connected" . -}}
  {{- range $i := until (int .Values.replicas) -}}
    {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "coordd.name" $) $i) -}}
      {{- if or .spec.dataSource .spec.dataSourceRef (dig "metadata" "labels" "velero.io/restore-name" "" .) -}}
        {{- $copies = append $copies .metadata.name -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if $copies }}

WARNING: these claims were created from a volume snapshot or another copy: {{ join " " $copies }}
If the members ran after the copy was made, this cluster can issue the same fencing tokens and IDs
again. See "Volume snapshots" in docs/kubernetes-backup.md.
{{- end -}}
{{- end -}}
