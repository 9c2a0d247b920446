{{- include "dure.checkSecrets" . }}
{{- range $name := list (include "dure.generatedPassword" .) (include "dure.generatedCa" .) }}
{{- $isPassword := eq $name (include "dure.generatedPassword" $) }}
{{- $given := ternary $.Values.password.secretName ($.Values.peers).secretName $isPassword }}
{{- if and (not $given) (include (ternary "dure.passwordSecret" "dure.peersSecret" $isPassword) $) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "dure.labels" $ | nindent 4 }}
  annotations:
    # The volumes outlive the release too, and the next installation needs both.
    helm.sh/resource-policy: keep
# "helm template" generates other values each time. The API server refuses them, or they would split the cluster.
# A password is rotated by naming another secret, which also restarts the pods that use it.
immutable: true
data:
  {{- with lookup "v1" "Secret" $.Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- if $isPassword }}
  {{ default "password" $.Values.password.secretKey }}: {{ randAlphaNum 32 | b64enc }}
  {{- else }}
  {{- $ca := genCA (printf "Dure cluster %s" $.Values.clusterName) 7300 }}
  {{- $keys := default (dict) ($.Values.peers).secretKeys }}
  {{ default "authority.crt" $keys.certificate }}: {{ b64enc $ca.Cert }}
  {{ default "authority.key" $keys.key }}: {{ b64enc $ca.Key }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
