{{- if .Values.tls.certManager.issuerRef.name }}
{{- $name := include "coordd.name" . }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name $i }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $pod }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "coordd.labels" $ | nindent 4 }}
spec:
  secretName: {{ $pod }}-tls
  issuerRef: {{- toYaml $.Values.tls.certManager.issuerRef | nindent 4 }}
  duration: {{ $.Values.tls.certManager.duration }}
  commonName: {{ $pod }}
  # Members identify each other by this name alone.
  uris:
    - coordd://{{ $.Values.cluster }}/{{ $pod }}
  dnsNames:
    - {{ $pod }}.{{ include "coordd.podDomain" $ }}
    - {{ include "coordd.host" $ }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}
    - localhost
    {{- range $.Values.tls.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
{{- end }}
