{{/* Checks of an upgrade. Helm runs them before any hook, so a failure changes nothing. */}}

{{/* Under --reuse-values, the value `rollout` can be absent. */}}
{{- define "coordd.forced" -}}
{{- if dig "force" false (.Values.rollout | default dict) }}true{{ end -}}
{{- end -}}

{{- define "coordd.quorumWaitSeconds" -}}
{{- dig "quorumWaitSeconds" 600 (.Values.rollout | default dict) | int -}}
{{- end -}}

{{/* "true" if the upgrade is known to lower the number of members. */}}
{{- define "coordd.shrinks" -}}
{{- if gt (include "coordd.installedReplicas" . | int) (int .Values.replicas) }}true{{ end -}}
{{- end -}}

{{/*
The templates below take .root, the StatefulSets .want and .live, the existing .pods by ordinal, and
the ordinals that are .ready. Pods exist without .live after `kubectl delete --cascade=orphan`.
*/}}
{{- define "coordd.checkRollout" -}}
{{- $name := include "coordd.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $pods := dict -}}
{{- $ready := list -}}
{{- range $i := until 9 -}}
  {{- with $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $i) -}}
    {{- $_ := set $pods (toString $i) $pod -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
        {{- $ready = append $ready $i -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and $live (not $pods) -}}
  {{- /* The status has only a count, so assume the worst case: the lowest ordinals are down. */ -}}
  {{- $count := int $live.spec.replicas -}}
  {{- $ready = untilStep (sub $count (dig "status" "readyReplicas" 0 $live) | int) $count 1 -}}
{{- end -}}
{{- $want := include (print .Template.BasePath "/statefulset.yaml") . | fromYaml -}}
{{- $state := dict "root" . "want" $want "live" $live "pods" $pods "ready" $ready -}}
{{- if $live }}{{ include "coordd.checkImmutable" $state }}{{ end -}}
{{- include "coordd.checkBackupClaimChange" . -}}
{{- if and (include "coordd.shrinks" .) .Values.scaleDown.enabled -}}
  {{- include "coordd.checkFieldManagers" . -}}
{{- end -}}
{{- if not (include "coordd.forced" .) -}}
  {{- include "coordd.checkFinish" $state -}}
  {{- include "coordd.checkPeers" $state -}}
  {{- include "coordd.checkSurplusPods" $state -}}
  {{- if include "coordd.restarts" $state }}{{ include "coordd.checkQuorum" $state }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the upgrade can make the controller restart a pod. */}}
{{- define "coordd.restarts" -}}
{{- /* The checksum detects a removed field, and the comparison a change that kubectl made. */ -}}
{{- if ne (dig "metadata" "annotations" "coordd-pod-checksum" "" .live) (get .want.metadata.annotations "coordd-pod-checksum") -}}
  true
{{- else -}}
  {{- $fields := pick .want.spec "template" -}}
  {{- $status := .live.status | default dict -}}
  {{- /* A rollout resumes if the upgrade unpauses it, or deletes the pod at which it has stalled. */ -}}
  {{- if ne (get $status "currentRevision") (get $status "updateRevision") -}}
    {{- $fields = pick .want.spec "template" "replicas" "updateStrategy" -}}
  {{- end -}}
  {{- include "coordd.differs" (dict "want" $fields "live" .live.spec) -}}
{{- end -}}
{{- end -}}

{{/*
The controller restarts pods from the highest ordinal down. Before Kubernetes 1.37, the controller
waits only for the pods above the one that it restarts. Only unready pods below a ready one are
therefore a risk, and an upgrade can still repair a failed rollout or a complete outage.
*/}}
{{- define "coordd.checkQuorum" -}}
{{- $name := .want.metadata.name -}}
{{- $replicas := int .want.spec.replicas -}}
{{- $members := include "coordd.installedReplicas" .root | int | default $replicas | min $replicas | int -}}
{{- $quorum := div $members 2 | add1 -}}
{{- $down := list -}}
{{- $problem := "" -}}
{{- range $i := until $members -}}
  {{- $left := sub $members (len $down | add1) -}}
  {{- if not (has $i $.ready) -}}
    {{- $down = append $down (printf "%s-%d" $name $i) -}}
  {{- else if and $down (lt $left $quorum) -}}
    {{- $problem = printf "restarting %s-%d would leave %d of %d members, below the quorum of %d (not ready: %s)" $name $i $left $members $quorum (join ", " $down) -}}
  {{- end -}}
{{- end -}}
{{- with $problem -}}
  {{- fail (printf "this upgrade restarts the pods, and %s: repair the unready pods first, or set rollout.force=true if this upgrade is the repair" .) -}}
{{- end -}}
{{- end -}}

{{/* A removed member is unready, so a ready pod still votes. */}}
{{- define "coordd.checkSurplusPods" -}}
{{- range $i := .ready -}}
  {{- if and (ge $i (int $.want.spec.replicas)) (not $.root.Values.scaleDown.enabled) -}}
    {{- fail (printf "cannot scale down with scaleDown.enabled=false: %s-%d is ready, and would count toward the quorum without a pod; enable the hook, or run `coordd member remove` and wait until the pod is unready" $.want.metadata.name $i) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkImmutable" -}}
{{- $want := (first .want.spec.volumeClaimTemplates).spec -}}
{{- $recreate := printf "`kubectl -n %s delete statefulset %s --cascade=orphan`, which keeps the pods" .root.Release.Namespace .want.metadata.name -}}
{{- range .live.spec.volumeClaimTemplates -}}
  {{- $size := dict "want" $want.resources.requests.storage "live" .spec.resources.requests.storage -}}
  {{- $class := dict "want" (get $want "storageClassName") "live" (get .spec "storageClassName") -}}
  {{- range $value, $pair := dict "size" $size "storageClass" $class -}}
    {{- if include "coordd.differs" $pair -}}
      {{- fail (printf "persistence.%s cannot change from %q to %q: the claim template of a StatefulSet is immutable; restore the value, or to change it for future claims, first run %s" $value $pair.live $pair.want $recreate) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $field := list "selector" "serviceName" "podManagementPolicy" "volumeClaimTemplates" -}}
  {{- if include "coordd.differs" (dict "want" (get $.want.spec $field) "live" (get $.live.spec $field)) -}}
    {{- fail (printf "the immutable field spec.%s of the StatefulSet differs from the chart's: first run %s" $field $recreate) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "coordd.checkBackupClaimChange" -}}
{{- $want := .Values.backup -}}
{{- if and $want.enabled (not $want.existingClaim) -}}
  {{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "coordd.backupClaim" .) -}}
    {{- $class := dig "spec" "storageClassName" "" . -}}
    {{- if and $class $want.storageClass (ne $class $want.storageClass) -}}
      {{- fail (printf "backup.storageClass cannot change from %q to %q: the class of a claim is immutable; restore the value, or set backup.existingClaim to a new claim" $class $want.storageClass) -}}
    {{- end -}}
    {{- $size := dig "spec" "resources" "requests" "storage" "" . -}}
    {{- if and (include "coordd.shrinks" $) (include "coordd.differs" (dict "want" $want.size "live" $size)) -}}
      {{- fail (printf "backup.size cannot change from %q to %q during a scale-down: Kubernetes may reject the size after the members are removed; use two upgrades" $size $want.size) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Server-side apply, the default of Helm 4, rejects a change of a field that kubectl has set. */}}
{{- define "coordd.checkFieldManagers" -}}
{{- range $want := include "coordd.objects" . | fromJsonArray -}}
  {{- $live := lookup $want.apiVersion $want.kind $.Release.Namespace $want.metadata.name -}}
  {{- $helmOperations := list -}}
  {{- $problem := "" -}}
  {{- range $i, $entry := dig "metadata" "managedFields" list $live -}}
    {{- /* A program that embeds Helm has its own manager name. */ -}}
    {{- if or (eq .manager "helm") (hasKey (dig "fieldsV1" "f:metadata" "f:labels" dict .) "f:helm.sh/chart") -}}
      {{- $helmOperations = append $helmOperations .operation -}}
    {{- else if .fieldsV1 -}}
      {{- with include "coordd.conflicts" (dict "owned" .fieldsV1 "want" $want "live" $live "path" "") -}}
        {{- $path := printf "/metadata/managedFields/%d" $i -}}
        {{- $patch := list (dict "op" "test" "path" (print $path "/manager") "value" $entry.manager) (dict "op" "remove" "path" $path) -}}
        {{- $object := printf "%s/%s" (lower $want.kind) $want.metadata.name -}}
        {{- $problem = printf "cannot scale down: the field manager %q owns%s of %s, so Helm would report a conflict after the members are removed; first run: kubectl -n %s patch %s --type=json -p '%s'" $entry.manager . $object $.Release.Namespace $object (toJson $patch) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if and $problem (or (not $helmOperations) (has "Apply" $helmOperations)) }}{{ fail $problem }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The settings of a pod spec that determine which peers the member can connect to, as JSON. */}}
{{- define "coordd.peerSettings" -}}
{{- $settings := dict "peer-transport" "tcp" "peer-advertise" "" "caSecret" "" -}}
{{- range .containers -}}
  {{- if eq .name "coordd" -}}
    {{- range .args -}}
      {{- $parts := trimPrefix "--" . | splitn "=" 2 -}}
      {{- $_ := set $settings $parts._0 ($parts._1 | default "true") -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range .volumes -}}
  {{- if and (eq .name "tls") .secret -}}
    {{- $_ := set $settings "caSecret" .secret.secretName -}}
  {{- else if eq .name "tls" -}}
    {{- $_ := set $settings "caSecret" (first .projected.sources).secret.name -}}
  {{- end -}}
{{- end -}}
{{- $domain := regexReplaceAll "^.*?\\.svc\\.(.*):8410$" (get $settings "peer-advertise") "${1}" -}}
{{- dict "transport" (get $settings "peer-transport") "domain" $domain | merge (pick $settings "insecure" "caSecret") | toJson -}}
{{- end -}}

{{/* A rollout stalls with one member down if the first restarted pod cannot connect to the others. */}}
{{- define "coordd.checkPeers" -}}
{{- $new := include "coordd.peerSettings" .want.spec.template.spec | fromJson -}}
{{- /* During a rollout, the pods differ from the StatefulSet's template. */ -}}
{{- $specs := list -}}
{{- range .ready -}}
  {{- with get $.pods (toString .) }}{{ $specs = append $specs .spec }}{{ end -}}
{{- end -}}
{{- if and .live (not $specs) }}{{ $specs = list .live.spec.template.spec }}{{ end -}}
{{- $together := "to accept an outage, set rollout.force=true and then delete all pods at once with --grace-period=30" -}}
{{- range $specs -}}
  {{- $old := include "coordd.peerSettings" . | fromJson -}}
  {{- if and $old.domain (ne $old.domain $new.domain) $.ready -}}
    {{- fail (printf "clusterDomain cannot change from %s to %s: the members' addresses and certificates contain the domain; restore the value" $old.domain $new.domain) -}}
  {{- end -}}
  {{- if and $old.domain (gt (int $.want.spec.replicas) 1) -}}
    {{- if and (not $old.caSecret) (not $new.insecure) -}}
      {{- fail "cannot change from insecure to TLS in one step: a restarted pod would reject the pods without TLS, and the rollout would stall; first upgrade with the tls values and insecure=true, wait for that rollout, then set insecure=false" -}}
    {{- else if and $old.caSecret (not $new.caSecret) -}}
      {{- fail (print "cannot turn off TLS in a rollout: the running pods would reject a restarted pod; " $together) -}}
    {{- else if ne $old.transport $new.transport -}}
      {{- fail (printf "config.peer-transport cannot change from %s to %s in a rollout: all members must use the same transport; %s" $old.transport $new.transport $together) -}}
    {{- else if and $old.caSecret (ne $old.caSecret $new.caSecret) $.ready -}}
      {{- include "coordd.checkCommonCA" (dict "namespace" $.root.Release.Namespace "old" $old.caSecret "new" $new.caSecret) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Fails if the Secrets .old and .new both hold CAs, but share none. */}}
{{- define "coordd.checkCommonCA" -}}
{{- $bundles := dict -}}
{{- range $side, $name := pick . "old" "new" -}}
  {{- $text := lookup "v1" "Secret" $.namespace $name | dig "data" "ca.crt" "" | b64dec | nospace -}}
  {{- $_ := set $bundles $side (regexFindAll "BEGINCERTIFICATE-----[^-]+" $text -1 | uniq) -}}
{{- end -}}
{{- $all := concat $bundles.old $bundles.new -}}
{{- if and $bundles.old $bundles.new (eq (len $all) (len (uniq $all))) -}}
  {{- fail (printf "the Secrets %q and %q have no CA in common: the running pods would reject a restarted pod, and the rollout would stall; first put both CAs into ca.crt of both Secrets" .old .new) -}}
{{- end -}}
{{- end -}}
