{{- $name := include "dure.name" . -}}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
spec:
  {{- if ne (toString .Values.nodes) "" }}
  replicas: {{ int .Values.nodes }}
  {{- else if $existing }}
  replicas: {{ int $existing.spec.replicas }}
  {{- else }}
  replicas: {{ int .Values.founders }}
  {{- end }}
  serviceName: {{ include "dure.headless" . }}
  # The cluster is founded only when all bootstrap nodes run, so they must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Without this, a broken pod that is deleted during a rollout is recreated from the old template.
    rollingUpdate:
      partition: 0
  minReadySeconds: 5
  {{- if .Values.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy:
    whenScaled: {{ .Values.persistence.whenScaled }}
    whenDeleted: {{ .Values.persistence.whenDeleted }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "dure.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        # No chart version here: a new chart version alone must not restart the nodes.
        {{- include "dure.selector" . | nindent 8 }}
        app.kubernetes.io/component: node
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # A configuration change triggers a rolling restart.
        checksum/config: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "dure.account" . }}
      # A service called "dure" would inject variables such as DURE_PORT, which are not settings.
      enableServiceLinks: false
      automountServiceAccountToken: {{ .Values.stop.leaveWhenScaledDown }}
      terminationGracePeriodSeconds: {{ int .Values.stop.gracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.podSecurityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list (list "topology.kubernetes.io/zone" .Values.spread.zones) (list "kubernetes.io/hostname" .Values.spread.machines) }}
        {{- if ne (index . 1) "none" }}
        - topologyKey: {{ index . 0 }}
          maxSkew: 1
          whenUnsatisfiable: {{ if eq (index . 1) "required" }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          labelSelector:
            matchLabels:
              {{- include "dure.selector" $ | nindent 14 }}
              app.kubernetes.io/component: node
        {{- end }}
        {{- end }}
      containers:
        - name: node
          image: {{ include "dure.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/bin/sh, /etc/dure/start.sh]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: DURE_NODE_ID
              value: $(POD_NAME)
            - name: DURE_HOST
              value: $(POD_NAME).{{ include "dure.headless" . }}.{{ .Release.Namespace }}.svc
            {{- if .Values.zone.fromPodLabel }}
            - name: DURE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- with include "dure.passwordSecret" . }}
            - name: DURE_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ . }}
                  key: {{ $.Values.password.secretKey }}
            {{- end }}
            {{- if (.Values.tls).secretName }}
            {{- include "dure.tlsCertificateEnv" . | nindent 12 }}
            {{- end }}
            {{- include "dure.trustEnv" . | indent 12 }}
          ports:
            - name: resp
              containerPort: {{ .Values.ports.resp }}
            - name: peer
              containerPort: {{ .Values.ports.peer }}
            - name: http
              containerPort: {{ .Values.ports.http }}
          startupProbe:
            httpGet:
              path: /health/live
              port: http
            {{- include "dure.killingProbe" .Values.probes.startup | nindent 12 }}
          livenessProbe:
            httpGet:
              path: /health/live
              port: http
            {{- include "dure.killingProbe" .Values.probes.liveness | nindent 12 }}
          readinessProbe:
            httpGet:
              # Readiness paces rollouts and evictions, which must not stop another node during a rebuild.
              path: /health/ready?rebuilt=true
              port: http
            {{- toYaml .Values.probes.readiness | nindent 12 }}
          lifecycle:
            preStop:
              exec:
                command: [/bin/sh, /etc/dure/stop.sh]
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.containerSecurityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /etc/dure
              readOnly: true
            {{- if include "dure.peersSecret" . }}
            - name: peers
              mountPath: /etc/dure-peers
              readOnly: true
            {{- end }}
            {{- if (.Values.tls).secretName }}
            - name: tls
              mountPath: /etc/dure-tls
              readOnly: true
            {{- end }}
            - name: scratch
              mountPath: /tmp
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- with include "dure.peersSecret" . }}
        - name: peers
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- if (.Values.tls).secretName }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.secretName }}
            defaultMode: 0440
        {{- end }}
        - name: scratch
          emptyDir: {}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "dure.selector" . | nindent 10 }}
      spec:
        accessModes:
          {{- include "dure.accessModes" (dict "root" . "existing" $existing) | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
