# The client service: one name for all ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dure.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dure.selector" . | nindent 4 }}
    app.kubernetes.io/component: node
  ports:
    - name: resp
      port: {{ .Values.ports.resp }}
      targetPort: resp
    - name: http
      port: {{ .Values.ports.http }}
      targetPort: http
---
# A DNS name for each pod, even before it is ready: bootstrap nodes must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dure.headless" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "dure.selector" . | nindent 4 }}
    app.kubernetes.io/component: node
  ports:
    - name: resp
      port: {{ .Values.ports.resp }}
      targetPort: resp
    - name: peer
      port: {{ .Values.ports.peer }}
      targetPort: peer
    - name: http
      port: {{ .Values.ports.http }}
      targetPort: http
