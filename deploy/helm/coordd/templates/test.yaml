{{- $pod := dict "root" . "component" "test" }}
{{- $metadata := dict "name" (printf "%s-test" (include "coordd.name" .)) "namespace" .Release.Namespace }}
{{- /* The pod outlives its success, because Helm 3 would delete it before `--logs` reads the log. */}}
{{- $_ := set $metadata "annotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" "helm.sh/hook-output-log-policy" "hook-failed") }}
apiVersion: v1
kind: Pod
metadata: {{- merge $metadata (include "coordd.jobPodMetadata" $pod | fromYaml) | toYaml | nindent 2 }}
spec:
  {{- include "coordd.jobPodSpec" $pod | nindent 2 }}
  # Below Helm's default timeout.
  activeDeadlineSeconds: 240
  containers:
    - name: test
      {{- include "coordd.container" . | nindent 6 }}
      # The lock uses the Service, as a client does. The check addresses the pods.
      args:
        - lock
        - run
        - coordd-helm-test
        - --nats-url={{ include "coordd.serviceURL" . }}
        - --wait=30s
        - --timeout=15s
        - --
        - coordd
        - check
        - cluster
      env: {{- include "coordd.clientEnv" . | nindent 8 }}
      resources: {{- toYaml .Values.jobResources | nindent 8 }}
      {{- if include "coordd.tls" . }}
      volumeMounts:
        - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
      {{- end }}
  {{- if include "coordd.tls" . }}
  volumes: {{- include "coordd.caVolume" . | nindent 4 }}
  {{- end }}
