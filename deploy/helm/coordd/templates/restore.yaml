{{- if .Values.restore.file }}
{{- $pod := printf "%s-0" (include "coordd.name" .) }}
# The StatefulSet finds this claim by its name once restore.file is unset.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "coordd.fixedLabels" . | nindent 4 }}
    coordd-restored-domain: {{ include "coordd.restoreLabel" . | quote }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "coordd.claim" .Values.persistence | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "coordd.restoreJobName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "coordd.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
  annotations:
    coordd-pod-checksum: {{ include "coordd.restorePod" . | sha256sum | quote }}
    # Under Argo CD, every attempt has the same name.
    argocd.argoproj.io/sync-options: Force=true,Replace=true
spec:
  backoffLimit: 0
  template: {{- include "coordd.restorePod" . | nindent 4 }}
---
# A rollback to this revision would delete the StatefulSet. A rollback renders no template, so only
# a failing hook can reject it. Helm reports the pod's name.
apiVersion: v1
kind: Pod
{{- $hook := dict "root" . "component" "no-rollback" }}
{{- $metadata := dict "name" (printf "%s-cannot-roll-back-to-a-restore" (include "coordd.name" .)) "namespace" .Release.Namespace }}
{{- $_ := set $metadata "annotations" (dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-failed") }}
metadata: {{- merge $metadata (include "coordd.jobPodMetadata" $hook | fromYaml) | toYaml | nindent 2 }}
spec:
  {{- include "coordd.jobPodSpec" $hook | nindent 2 }}
  containers:
    - name: reject
      {{- include "coordd.container" . | nindent 6 }}
      # The image has no `false`, but an unknown command fails too.
      args: [cannot-roll-back-to-a-restore]
      resources: {{- toYaml .Values.jobResources | nindent 8 }}
{{- end }}
