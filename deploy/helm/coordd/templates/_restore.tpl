{{/* The pod template of the restore Job. */}}
{{- define "coordd.restorePod" -}}
{{- $pod := printf "%s-0" (include "coordd.name" .) -}}
{{- $job := dict "root" . "component" "restore" -}}
metadata: {{- include "coordd.jobPodMetadata" $job | nindent 2 }}
spec:
  {{- include "coordd.jobPodSpec" $job | nindent 2 }}
  containers:
    - name: restore
      {{- include "coordd.container" . | nindent 6 }}
      args:
        - snapshot
        - restore
        - /backup/{{ .Values.restore.file }}
        - --name={{ $pod }}
        - --cluster={{ .Values.cluster }}
        - --data-dir=/var/lib/coordd/data
        - --peer-advertise={{ $pod }}.{{ include "coordd.podDomain" . }}:8410
        {{- with int .Values.restore.domain }}
        - --domain={{ . }}
        {{- end }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/coordd}
        - {name: backup, mountPath: /backup, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-{{ $pod }}}
    - name: backup
      persistentVolumeClaim: {claimName: {{ include "coordd.backupClaim" . | quote }}}
{{- end -}}

{{/* Identifies a restore in a label of its claim: by the domain if that is set, or by the file. */}}
{{- define "coordd.restoreLabel" -}}
{{ int .Values.restore.domain | default (print "auto-" (sha256sum .Values.restore.file | trunc 16)) }}
{{- end -}}

{{/*
The newest restore Job as JSON, or {} if none is known:
  name, attempt
  state      new, pending, running, failed or complete
  unchanged  whether the values produce the Job's pod template
*/}}
{{- define "coordd.lastRestore" -}}
{{- $last := dict -}}
{{- $prefix := printf "%s-restore" (include "coordd.name" .) -}}
{{- $checksum := include "coordd.restorePod" . | sha256sum -}}
{{- if include "coordd.connected" . -}}
  {{- range (lookup "batch/v1" "Job" .Release.Namespace "").items -}}
    {{- $attempt := trimPrefix (print $prefix "-") .metadata.name | atoi | max 1 -}}
    {{- if and (regexMatch (printf "^%s(-[0-9]+)?$" $prefix) .metadata.name) (gt $attempt (int $last.attempt)) -}}
      {{- $state := "new" -}}
      {{- if .status }}{{ $state = "pending" }}{{ end -}}
      {{- if dig "status" "ready" 0 . }}{{ $state = "running" }}{{ end -}}
      {{- if or (dig "status" "failed" 0 .) .metadata.deletionTimestamp }}{{ $state = "failed" }}{{ end -}}
      {{- if dig "status" "succeeded" 0 . }}{{ $state = "complete" }}{{ end -}}
      {{- range dig "status" "conditions" list . -}}
        {{- if and (eq .status "True") (has .type (list "Complete" "Failed")) }}{{ $state = lower .type }}{{ end -}}
      {{- end -}}
      {{- $unchanged := eq (dig "metadata" "annotations" "coordd-pod-checksum" "" .) $checksum -}}
      {{- $last = dict "name" .metadata.name "attempt" $attempt "state" $state "unchanged" $unchanged -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $last -}}
{{- end -}}

{{/* A Job is immutable and runs once, so each further attempt needs a new name. */}}
{{- define "coordd.restoreJobName" -}}
{{- $name := include "coordd.name" . -}}
{{- $attempt := int .Release.Revision -}}
{{- if include "coordd.connected" . -}}
  {{- $last := include "coordd.lastRestore" . | fromJson -}}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
  {{- $attempt = int $last.attempt -}}
  {{- if not (and $claim $last.unchanged (ne $last.state "failed")) }}{{ $attempt = add1 $attempt }}{{ end -}}
{{- end -}}
{{ $name }}-restore{{ if gt $attempt 1 }}-{{ $attempt }}{{ end }}
{{- end -}}

{{- define "coordd.checkRestoreValues" -}}
{{- $v := .Values -}}
{{- if and $v.restore.file (not $v.bootstrap.joinOnly) -}}
  {{- fail "restore.file requires bootstrap.joinOnly=true" -}}
{{- end -}}
{{- if and $v.restore.file (int $v.restore.domain) (lt (int $v.restore.domain) 32768) -}}
  {{- fail "restore.file requires a restore.domain from 32768 to 65535, or 0 for an automatic domain" -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkRestore" -}}
{{- if .Values.restore.file -}}
  {{- include "coordd.checkBeforeRestore" . -}}
{{- else -}}
  {{- include "coordd.checkAfterRestore" . -}}
{{- end -}}
{{- end -}}

{{/* A deleted member grants locks until it stops, and its claim can be gone before that. */}}
{{- define "coordd.checkNoOldPod" -}}
{{- range $i := until 9 -}}
  {{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "coordd.name" $) $i) -}}
    {{- fail (printf "cannot restore: the pod %s of the old cluster exists, so its member may still grant locks; retry when the pod is gone, and force its deletion only if its node is powered off (see docs/kubernetes-backup.md)" .metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Fails if a part of the old cluster remains, or if an earlier attempt must not be replaced. */}}
{{- define "coordd.checkBeforeRestore" -}}
{{- $name := include "coordd.name" . -}}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace -}}
{{- $last := include "coordd.lastRestore" . | fromJson -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- fail (printf "restore.file is set, but StatefulSet %s exists: verify the backup, then uninstall the release and delete its data volumes first (see docs/kubernetes-backup.md)" $name) -}}
{{- end -}}
{{- include "coordd.checkNoOldPod" . -}}
{{- range $i := until 9 -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $i) -}}
    {{- $label := dig "metadata" "labels" "coordd-restored-domain" "" . -}}
    {{- if .metadata.deletionTimestamp -}}
      {{- fail (printf "restore.file is set, but the claim %s of the old cluster exists and is still being deleted, so its member may be running: retry when the claim is gone; to find the pod that uses it, run: %s describe pvc %s" .metadata.name $kubectl .metadata.name) -}}
    {{- end -}}
    {{- /* The Job exists only until the cluster starts, and until then a retry may correct the values. */ -}}
    {{- if not (and $label (or $last (eq $label (include "coordd.restoreLabel" $)))) -}}
      {{- fail (printf "restore.file is set, but the claim %s of the old cluster exists: verify the backup, then delete all data claims first, or old members could form a second cluster (see docs/kubernetes-backup.md)" .metadata.name) -}}
    {{- end -}}
    {{- if and $last (not $last.unchanged) (eq $last.state "complete") -}}
      {{- fail (printf "the Job %s has completed a restore with other values: unset restore.file to start that cluster, or discard it with: %s delete job/%s pvc/%s" $last.name $kubectl $last.name .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and $last (not $last.unchanged) (eq $last.state "running") -}}
  {{- fail (printf "the Job %s is running a restore with other values: wait for its result, or cancel it with: %s delete job %s --cascade=foreground" $last.name $kubectl $last.name) -}}
{{- end -}}
{{- end -}}

{{/* Fails if the pods would start without the restored data, or could form another cluster. */}}
{{- define "coordd.checkAfterRestore" -}}
{{- $name := include "coordd.name" . -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
{{- if dig "metadata" "labels" "coordd-restored-domain" "" $claim -}}
  {{- if not .Values.bootstrap.joinOnly -}}
    {{- fail "this cluster was restored from a backup: keep bootstrap.joinOnly=true" -}}
  {{- end -}}
  {{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
    {{- $last := include "coordd.lastRestore" . | fromJson -}}
    {{- if $last }}{{ include "coordd.checkNoOldPod" . }}{{ end -}}
    {{- if has $last.state (list "pending" "running" "failed") -}}
      {{- fail (printf "cannot start the cluster: the restore Job %s has not completed (state: %s); wait for the Job, or retry with restore.file set; for details, run: kubectl -n %s logs job/%s" $last.name $last.state .Release.Namespace $last.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coordd.restoreNotes" -}}
{{- $job := include "coordd.restoreJobName" . -}}
{{- $claim := include "coordd.backupClaim" . -}}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace -}}
Wait for the restore, and read its report:

  {{ $kubectl }} wait --for=condition=complete --timeout=10m job/{{ $job }}
  {{ $kubectl }} logs job/{{ $job }}

If the Job fails, correct the cause and run the same `helm upgrade --install` command again.
When the Job has completed, start the cluster: run `helm upgrade` with --reuse-values --set restore.file=
{{- if and (include "coordd.connected" .) (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim)) }}

WARNING: the backup claim {{ $claim }} did not exist, so the Job cannot find {{ .Values.restore.file }}.
See "Load an off-site copy" in docs/kubernetes-backup.md.
{{- end }}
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
