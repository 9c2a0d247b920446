{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
{{- $name := printf "%s-backup" (include "dure.name" . | trunc 45 | trimSuffix "-") }}
{{- $s3 := default (dict) $backup.s3 }}
{{- $destination := default "/backups" $s3.url }}
{{- $clusterPassword := dict "secretName" (include "dure.passwordSecret" .) "secretKey" .Values.password.secretKey }}
{{- $password := ternary $backup.password $clusterPassword (not (empty $backup.user)) }}
{{- if eq (empty $s3.url) (empty $backup.volume) }}
{{- fail "backups need one destination: set either backup.s3.url or backup.volume" }}
{{- end }}
{{- if ne (empty $backup.user) (empty ($backup.password).secretName) }}
{{- fail "backup.user and backup.password.secretName must be set together" }}
{{- end }}
{{- if and (hasPrefix "http://" (toString $s3.endpoint)) (not $s3.allowHttp) }}
{{- fail "backup.s3.endpoint uses http://, so the data and the password hashes would cross the network in plain text: use https://, or set backup.s3.allowHttp=true" }}
{{- end }}
{{- $node := printf "--node=%s.%s.svc:%d" (include "dure.name" .) .Release.Namespace (int .Values.ports.http) }}
{{- $login := ternary (list $node) (list $node (printf "--user=%v" $backup.user)) (empty $backup.user) }}
{{- $store := ternary (list $destination) (list $destination (printf "--s3-addressing=%v" $s3.addressing)) (empty $s3.addressing) }}
{{- $backupArgs := concat (list "backup") $store $login (default (list) $backup.extraArgs) }}
{{- $pruneArgs := concat (list "backup" "prune") $store (list (printf "--keep=%d" (int (default 7 $backup.keep)))) }}
{{- /* The backup is an init container, so old backups are pruned only after it has succeeded. */}}
{{- $steps := list (list "initContainers" "backup" $backupArgs) (list "containers" "prune" $pruneArgs) }}
{{- $jobs := list (dict "name" $name "schedule" (default "0 3 * * *" $backup.schedule) "steps" $steps "retries" 2 "seconds" (default 72000 $backup.deadlineSeconds)) }}
{{- with $backup.archiveSchedule }}
{{- $archive := list (list "containers" "archive" (concat (list "backup") $store $login (list "--changes-only"))) }}
{{- $archiveName := printf "%s-archive" (include "dure.name" $ | trunc 44 | trimSuffix "-") }}
{{- $jobs = append $jobs (dict "name" $archiveName "schedule" . "steps" $archive "retries" 0 "seconds" 900) }}
{{- end }}
{{- range $job := $jobs }}
{{- with $ }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $job.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
spec:
  schedule: {{ $job.schedule | quote }}
  {{- with $backup.timeZone }}
  timeZone: {{ . | quote }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: {{ $job.retries }}
      # Another attempt cannot fix invalid options (2) or a shrunk backup (6).
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes:
              operator: In
              values: [2, 6]
      # A job that hangs would otherwise block all later ones.
      activeDeadlineSeconds: {{ int $job.seconds }}
      template:
        metadata:
          labels:
            {{- include "dure.selector" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ . }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.podSecurityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- range $job.steps }}
          {{- $logsIn := ne (index . 1) "prune" }}
          {{ index . 0 }}:
            - name: {{ index . 1 }}
              image: {{ include "dure.image" $ | quote }}
              imagePullPolicy: {{ $.Values.image.pullPolicy }}
              args:
                {{- toYaml (index . 2) | nindent 16 }}
              {{- with $s3.secretName }}
              envFrom:
                - secretRef:
                    name: {{ . }}
              {{- end }}
              env:
                - name: TMPDIR
                  value: /tmp
                {{- with $s3.endpoint }}
                - name: AWS_ENDPOINT_URL
                  value: {{ . | quote }}
                {{- end }}
                {{- with $s3.region }}
                - name: AWS_REGION
                  value: {{ . | quote }}
                {{- end }}
                {{- if $s3.allowHttp }}
                - name: AWS_ALLOW_HTTP
                  value: "true"
                {{- end }}
                {{- if $logsIn }}
                {{- include "dure.callerEnv" $ | indent 16 }}
                {{- end }}
                {{- if and $logsIn $password.secretName }}
                - name: DURE_PASSWORD
                  valueFrom:
                    secretKeyRef:
                      name: {{ $password.secretName }}
                      key: {{ default "password" $password.secretKey }}
                {{- end }}
              {{- with $backup.resources }}
              resources:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              {{- with $.Values.containerSecurityContext }}
              securityContext:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - name: scratch
                  mountPath: /tmp
                {{- if $backup.volume }}
                - name: backups
                  mountPath: /backups
                {{- end }}
                {{- if $logsIn }}
                {{- include "dure.callerMounts" $ | indent 16 }}
                {{- end }}
          {{- end }}
          volumes:
            - name: scratch
              emptyDir: {}
            {{- with $backup.volume }}
            - name: backups
              {{- toYaml . | nindent 14 }}
            {{- end }}
            {{- include "dure.callerVolumes" . | indent 12 }}
{{- end }}
{{- end }}
{{- end }}
