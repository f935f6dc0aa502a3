apiVersion: v1
kind: Service
metadata:
  name: {{ include "coordd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coordd.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector: {{- include "coordd.selector" . | nindent 4 }}
  ports:
    - {name: nats, port: 4222, targetPort: nats, appProtocol: tcp}
    - {name: http, port: 8411, targetPort: http, appProtocol: {{ if include "coordd.tls" . }}https{{ else }}http{{ end }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "coordd.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "coordd.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # Members must resolve each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "coordd.selector" . | nindent 4 }}
  ports:
    - {name: nats, port: 4222, targetPort: nats, appProtocol: tcp}
    - {name: peer, port: 8410, targetPort: peer, appProtocol: tcp}
    - {name: http, port: 8411, targetPort: http, appProtocol: {{ if include "coordd.tls" . }}https{{ else }}http{{ end }}}
    - {name: routes, port: 10410, targetPort: routes, appProtocol: tcp}
