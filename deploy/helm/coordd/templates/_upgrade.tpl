{{- define "coordd.imageTag" -}}
{{- .Values.image.tag | default .Chart.AppVersion -}}
{{- end -}}

{{/* Under --reuse-values, the value `upgrade` can be absent. */}}
{{- define "coordd.finishTag" -}}
{{- dig "finish" "" (.Values.upgrade | default dict) -}}
{{- end -}}

{{/*
"true" if this revision finishes the upgrade. The value names a tag, so that a value left in a file
cannot finish the next upgrade. A repair skips the hook, which needs a leader.
*/}}
{{- define "coordd.finishes" -}}
{{- $named := eq (include "coordd.finishTag" .) (include "coordd.imageTag" .) -}}
{{- if and $named (not .Values.restore.file) (not (include "coordd.forced" .)) }}true{{ end -}}
{{- end -}}

{{- define "coordd.checkFinishValues" -}}
{{- $tag := include "coordd.finishTag" . -}}
{{- if eq $tag "latest" -}}
  {{- fail "upgrade.finish cannot be \"latest\": that tag would also match the next release; use a tag that names one release" -}}
{{- end -}}
{{- if and (include "coordd.finishes" .) (regexMatch "^v?0\\.[1-4]\\.[0-9]+$" $tag) -}}
  {{- fail (printf "upgrade.finish cannot be %q: releases before 0.5.0 lack `coordd upgrade finish`; unset the value" $tag) -}}
{{- end -}}
{{- end -}}

{{/*
Takes .root and the existing .pods. Without --wait, Helm runs the hook before the rollout ends. The
hook would then fail, or finish only the upgrade to the image that the pods still run.
*/}}
{{- define "coordd.checkFinish" -}}
{{- if include "coordd.finishes" .root -}}
  {{- $tag := include "coordd.finishTag" .root -}}
  {{- range $pod := .pods -}}
    {{- range $pod.spec.containers -}}
      {{- /* An admission webhook may replace the registry or append a digest. */ -}}
      {{- if and (eq .name "coordd") (not (regexMatch (printf ":%s(@.*)?$" (regexQuoteMeta $tag)) .image)) -}}
        {{- fail (printf "cannot finish the upgrade to %s: %s runs %s; first upgrade without upgrade.finish, wait for that rollout, then set the value" $tag $pod.metadata.name .image) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coordd.upgradeNotes" -}}
{{- $tag := include "coordd.imageTag" . -}}
{{- if not .Release.IsUpgrade -}}
{{- else if include "coordd.finishes" . }}

The Job {{ include "coordd.name" . }}-finish ran `coordd upgrade finish`. Read its log, which remains for a day.
Do not roll back to an image of an earlier release.
{{- else if eq (include "coordd.finishTag" .) $tag }}

rollout.force=true skips upgrade.finish.
{{- else }}

If `coordd status` names a release to which the cluster can return, the upgrade is not finished.
To enable the new formats and end the rollback, upgrade again with --set-string upgrade.finish={{ $tag }}.
{{- with include "coordd.finishTag" . }}
upgrade.finish={{ . }} has no effect, because the image has another tag.
{{- end }}
{{- end }}
{{- end -}}
