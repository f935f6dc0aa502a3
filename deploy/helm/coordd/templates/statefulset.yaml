{{- if not .Values.restore.file }}
{{- $name := include "coordd.name" . }}
{{- $domain := include "coordd.podDomain" . }}
{{- $tls := include "coordd.tls" . }}
{{- $scheme := ternary "HTTPS" "HTTP" (eq $tls "true") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  annotations:
    coordd-replicas: {{ .Values.replicas | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No pod is ready until all bootstrap members run.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  updateStrategy: {type: RollingUpdate}
  # With whenScaled: Delete, `kubectl scale` would destroy the data of current members.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "coordd.fixedLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "coordd.fixedLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "coordd.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- if or .Values.nodeAffinity (ne .Values.podAntiAffinity "none") }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- if eq .Values.podAntiAffinity "required" }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "coordd.selector" . | nindent 18 }}
        {{- else if eq .Values.podAntiAffinity "preferred" }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "coordd.selector" . | nindent 20 }}
        {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        {{- $members := dict "matchLabels" (include "coordd.selector" $ | fromYaml) }}
        {{- set (deepCopy .) "labelSelector" (.labelSelector | default $members) | list | toYaml | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "coordd.selector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: coordd
          {{- include "coordd.container" . | nindent 10 }}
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
            - --join={{ include "coordd.addresses" (dict "root" . "count" 9 "format" "%s:8410") }}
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
            # For `kubectl exec POD -- coordd ...`.
            {{- include "coordd.clientEnv" . | nindent 12 }}
            - {name: TMPDIR, value: /var/lib/coordd}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: nats, containerPort: 4222}
            - {name: peer, containerPort: 8410}
            - {name: http, containerPort: 8411}
            - {name: routes, containerPort: 10410}
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coordd}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/coordd/tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.existingSecret }}
            - {name: auth, mountPath: /etc/coordd/auth, readOnly: true}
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
        {{- end }}
        {{- with .Values.auth.existingSecret }}
        - name: auth
          secret:
            secretName: {{ quote . }}
            defaultMode: 288 # 0440
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels: {{- include "coordd.fixedLabels" . | nindent 10 }}
      spec: {{- include "coordd.claim" .Values.persistence | nindent 8 }}
{{- end }}
