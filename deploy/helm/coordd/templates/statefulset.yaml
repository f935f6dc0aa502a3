{{- if not .Values.restore.file }}
{{- $name := include "coordd.name" . }}
{{- $template := include "coordd.memberPod" . | trim }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    coordd-replicas: {{ .Values.replicas | quote }}
    coordd-pod-checksum: {{ fromYaml $template | toJson | sha256sum | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No pod is ready until all bootstrap members run.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  updateStrategy:
    type: RollingUpdate
    {{- if include "coordd.forced" . }}
    # Without a partition, a deleted pod returns with its old template until the rollout reaches it.
    rollingUpdate: {partition: 0}
    {{- end }}
  # With whenScaled: Delete, `kubectl scale` would destroy the data of current members.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "coordd.fixedLabels" . | nindent 6 }}
  template: {{- $template | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels: {{- include "coordd.fixedLabels" . | nindent 10 }}
      spec: {{- include "coordd.claim" .Values.persistence | nindent 8 }}
{{- end }}

{{- define "coordd.memberPod" }}
{{- $name := include "coordd.name" . }}
{{- $domain := include "coordd.podDomain" . }}
{{- $tls := include "coordd.tls" . }}
{{- $clientCA := include "coordd.clientCA" . | fromYaml }}
{{- $scheme := ternary "HTTPS" "HTTP" (eq $tls "true") }}
{{- $wait := include "coordd.quorumWaitSeconds" . | int }}
metadata:
  labels: {{- merge (include "coordd.fixedLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "coordd.pod" . | nindent 2 }}
  {{- /* Helm parses durations only as offsets of a date. */}}
  {{- $delay := toDate "2006Z07" "1970Z" | dateModify (get (.Values.config | default dict) "shutdown-delay" | toString) | unixEpoch }}
  # The extra minute covers the hook's last poll, the default shutdown delay and the shutdown.
  terminationGracePeriodSeconds: {{ add $wait $delay 60 }}
  {{- if or .Values.nodeAffinity (ne .Values.podAntiAffinity "none") }}
  affinity:
    {{- with .Values.nodeAffinity }}
    nodeAffinity: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- if eq .Values.podAntiAffinity "required" }}
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "coordd.selector" . | nindent 14 }}
    {{- else if eq .Values.podAntiAffinity "preferred" }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "coordd.selector" . | nindent 16 }}
    {{- end }}
  {{- end }}
  topologySpreadConstraints:
    {{- range .Values.topologySpreadConstraints }}
    {{- $members := dict "matchLabels" (include "coordd.selector" $ | fromYaml) }}
    {{- set (deepCopy .) "labelSelector" (.labelSelector | default $members) | list | toYaml | nindent 4 }}
    {{- else }}
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "coordd.selector" . | nindent 10 }}
    {{- end }}
  containers:
    - name: coordd
      {{- include "coordd.container" . | nindent 6 }}
      args:
        - serve
        - --name=$(POD_NAME)
        - --cluster={{ .Values.cluster }}
        - --data-dir=/var/lib/coordd/data
        {{- if not .Values.bootstrap.joinOnly }}
        {{- $peers := list }}
        {{- range $i := until (int .Values.bootstrap.size) }}
        {{- $peers = append $peers (printf "%s-%d=%s-%d.%s:8410" $name $i $name $i $domain) }}
        {{- end }}
        - --peers={{ join "," $peers }}
        {{- end }}
        # Every possible pod, so that bootstrap members without data find any surviving member.
        - --join={{ include "coordd.addresses" (dict "root" . "count" 9 "format" "%s.:8410") }}
        - --peer-listen=0.0.0.0:8410
        - --peer-advertise=$(POD_NAME).{{ $domain }}:8410
        - --nats-listen=0.0.0.0:4222
        - --nats-advertise=$(POD_NAME).{{ $domain }}:4222
        - --http-listen=0.0.0.0:8411
        - --http-advertise=$(POD_NAME).{{ $domain }}:8411
        {{- if $tls }}
        - --node-tls-ca=/etc/coordd/tls/ca.crt
        - --node-tls-cert=/etc/coordd/tls/$(POD_NAME).crt
        - --node-tls-key=/etc/coordd/tls/$(POD_NAME).key
        {{- end }}
        {{- if .Values.auth.existingSecret }}
        - --nats-users=/etc/coordd/auth/users.yaml
        {{- end }}
        {{- if $clientCA }}
        - --client-tls-ca=/etc/coordd/client-ca/ca.crt
        {{- end }}
        {{- if include "coordd.readToken" . }}
        - --console-token-file=/etc/coordd/auth/read-token
        {{- end }}
        {{- if .Values.insecure }}
        - --insecure
        {{- end }}
        {{- range $key, $value := .Values.config }}
        {{- /* toJson prints a large number without an exponent. */}}
        - {{ printf "--%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        # Variables instead of flags, because an older image ignores them. `config` overrides them.
        - {name: COORDD_HTTP_TRUST_LOCAL, value: "false"}
        - {name: COORDD_SHUTDOWN_DELAY, value: 5s}
        {{- if include "coordd.memberCAs" . }}
        - {name: COORDD_NODE_TLS_CA_DIR, value: /etc/coordd/tls/ca.d}
        {{- end }}
        # For the preStop hook and `kubectl exec POD -- coordd ...`.
        {{- range include "coordd.clientEnv" . | fromYamlArray }}
        {{- if eq .name "COORDD_NATS_URL" }}
        {{- /* The pod's own server responds even if the first three pods are down. */}}
        {{- $_ := set . "value" (printf "%s,%s://$(POD_NAME).%s.:4222" .value (include "coordd.natsScheme" $) $domain) }}
        {{- end }}
        {{- list . | toYaml | nindent 8 }}
        {{- end }}
        - {name: TMPDIR, value: /var/lib/coordd}
        {{- range .Values.extraEnv }}
        {{- /* A member does not use the system's CAs, and server-side apply rejects a duplicate. */}}
        {{- if not (and (include "coordd.memberCAs" $) (has .name (list "SSL_CERT_FILE" "SSL_CERT_DIR"))) }}
        {{- list . | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
      ports:
        - {name: nats, containerPort: 4222}
        - {name: peer, containerPort: 8410}
        - {name: http, containerPort: 8411}
        - {name: routes, containerPort: 10410}
      {{- if $wait }}
      lifecycle:
        preStop:
          exec:
            command:
              - coordd
              - pre-stop
              - --wait={{ $wait }}s
              {{- if .Values.auth.existingSecret }}
              - --password-file=/etc/coordd/auth/admin-password
              {{- end }}
      {{- end }}
      startupProbe:
        httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 150
        terminationGracePeriodSeconds: 30
      livenessProbe:
        httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
        terminationGracePeriodSeconds: 30
      readinessProbe:
        httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
        # The clients of an isolated or removed pod reconnect through the Service, so the pod must
        # leave the Service well within the 10 s that remain of a default lease.
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 3
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/coordd}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
        {{- end }}
        {{- if .Values.auth.existingSecret }}
        - {name: auth, mountPath: /etc/coordd/auth, readOnly: true}
        {{- end }}
        {{- if $clientCA }}
        - {name: client-ca, mountPath: /etc/coordd/client-ca, readOnly: true}
        {{- end }}
  {{- if or $tls .Values.auth.existingSecret }}
  volumes:
    {{- if .Values.tls.existingSecret }}
    - name: tls
      secret:
        secretName: {{ .Values.tls.existingSecret | quote }}
        defaultMode: 288 # 0440
    {{- else if $tls }}
    - name: tls
      projected:
        defaultMode: 288 # 0440
        sources:
          - secret:
              name: {{ include "coordd.caSecret" . | quote }}
              items: [{key: ca.crt, path: ca.crt}]
          # Every possible ordinal is listed, so that scaling does not change the pod template.
          {{- range $i := until 9 }}
          - secret:
              name: {{ $name }}-{{ $i }}-tls
              optional: {{ ge $i (int $.Values.bootstrap.size) }}
              items:
                - {key: tls.crt, path: {{ $name }}-{{ $i }}.crt}
                - {key: tls.key, path: {{ $name }}-{{ $i }}.key}
          {{- end }}
          {{- if include "coordd.memberCAs" . }}
          {{- include "coordd.memberCASources" . | nindent 10 }}
          {{- end }}
    {{- end }}
    {{- with .Values.auth.existingSecret }}
    - name: auth
      secret:
        secretName: {{ quote . }}
        defaultMode: 288 # 0440
    {{- end }}
    {{- with $clientCA }}
    {{- include "coordd.clientCAVolume" . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
