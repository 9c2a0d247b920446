{{- if or .Values.autoscaler.enabled .Values.stop.leaveWhenScaledDown }}
# Access to the scale of this StatefulSet only. Nodes read it before they stop; the autoscaler sets it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "dure.name" . }}-scale
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "dure.name" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "dure.name" . }}-scale
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "dure.name" . }}-scale
subjects:
  - kind: ServiceAccount
    name: {{ include "dure.account" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- if .Values.autoscaler.enabled }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "dure.name" . }}-autoscaler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "dure.name" . }}-autoscaler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "dure.name" . }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "dure.name" . }}-autoscaler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "dure.name" . }}-autoscaler
subjects:
  - kind: ServiceAccount
    name: {{ include "dure.name" . }}-autoscaler
    namespace: {{ .Release.Namespace }}
{{- end }}
