{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dure.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dure.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
  policyTypes: [Ingress]
  ingress:
    # Traffic between nodes, and from the autoscaler and the backup job.
    - from:
        - podSelector:
            matchLabels:
              {{- include "dure.selector" . | nindent 14 }}
      ports:
        - port: resp
        - port: peer
        - port: http
        {{- include "dure.processPorts" (list . "resp" "peer" "http") }}
    - ports:
        - port: resp
        - port: http
        {{- include "dure.processPorts" (list . "resp" "http") }}
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
