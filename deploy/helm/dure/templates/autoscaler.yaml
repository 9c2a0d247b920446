{{- if .Values.autoscaler.enabled }}
{{- $passwordSecret := include "dure.passwordSecret" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dure.name" . }}-autoscaler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
data:
  settings.yaml: |
    {{- toYaml .Values.autoscaler.settings | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "dure.name" . }}-autoscaler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
spec:
  replicas: 1
  # A second replica would be harmless but useless.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "dure.selector" . | nindent 6 }}
      app.kubernetes.io/component: autoscaler
  template:
    metadata:
      labels:
        {{- include "dure.selector" . | nindent 8 }}
        app.kubernetes.io/component: autoscaler
      annotations:
        checksum/settings: {{ toYaml .Values.autoscaler.settings | sha256sum }}
    spec:
      serviceAccountName: {{ include "dure.name" . }}-autoscaler
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.podSecurityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: autoscaler
          image: {{ include "dure.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - autoscale
            - --node={{ include "dure.name" . }}.{{ .Release.Namespace }}.svc:{{ .Values.ports.http }}
            - --kubernetes={{ include "dure.name" . }}
            - --namespace={{ .Release.Namespace }}
            {{- with (.Values.site).name }}
            - --site={{ . }}
            {{- end }}
            - --autoscale-settings=/etc/dure/settings.yaml
            - --json
            - --listen=*:{{ .Values.autoscaler.port }}
            {{- if .Values.autoscaler.dryRun }}
            - --dry-run
            {{- end }}
          env:
            {{- include "dure.callerEnv" . | indent 12 }}
            {{- if $passwordSecret }}
            - name: DURE_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ $passwordSecret }}
                  key: {{ .Values.password.secretKey }}
            {{- end }}
          ports:
            - name: http
              containerPort: {{ .Values.autoscaler.port }}
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
            periodSeconds: 30
          {{- with .Values.autoscaler.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.containerSecurityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: settings
              mountPath: /etc/dure
              readOnly: true
            {{- include "dure.callerMounts" . | indent 12 }}
      volumes:
        {{- include "dure.callerVolumes" . | indent 8 }}
        - name: settings
          configMap:
            name: {{ include "dure.name" . }}-autoscaler
{{- end }}
