{{- /*
The password and the peer CA: the secrets that hold them, and the changes that an installed release must not make unasked.
The installed release is unknown to "helm template", which contacts no cluster.
*/ -}}

{{- /* The secrets that the installed pods use, as YAML: "password" and "peers". Empty without an installed release. */ -}}
{{- define "dure.installedSecrets" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "dure.name" .) -}}
{{- $names := dict "password" "" "peers" "" -}}
{{- range (first .spec.template.spec.containers).env -}}
{{- if eq .name "DURE_PASSWORD" -}}
{{- $_ := set $names "password" (toString ((.valueFrom).secretKeyRef).name) -}}
{{- end -}}
{{- end -}}
{{- range .spec.template.spec.volumes -}}
{{- if eq .name "peers" -}}
{{- $_ := set $names "peers" (toString (.secret).secretName) -}}
{{- end -}}
{{- end -}}
{{- toYaml $names -}}
{{- end -}}
{{- end -}}

{{- define "dure.generatedPassword" -}}
{{- include "dure.name" . }}-generated-password
{{- end -}}

{{- define "dure.generatedCa" -}}
{{- include "dure.name" . }}-generated-ca
{{- end -}}

{{- /* The name of the secret with the password; empty for none. A release keeps a generated one, whatever protectedMode is. */ -}}
{{- define "dure.passwordSecret" -}}
{{- $generated := include "dure.generatedPassword" . -}}
{{- $isInUse := eq (toString (include "dure.installedSecrets" . | fromYaml).password) $generated -}}
{{- if .Values.password.secretName -}}
{{- .Values.password.secretName -}}
{{- else if and (not (.Values.config).passwordFile) (or $isInUse (ne (toString (.Values.config).protectedMode) "false")) -}}
{{- $generated -}}
{{- end -}}
{{- end -}}

{{- /* The name of the secret with the CA; empty for none. A release that joins another site cannot have a CA of its own. */ -}}
{{- define "dure.peersSecret" -}}
{{- if (.Values.peers).secretName -}}
{{- .Values.peers.secretName -}}
{{- else if not (or (.Values.config).peers (.Values.site).join) -}}
{{- include "dure.generatedCa" . -}}
{{- end -}}
{{- end -}}

{{- /* Fails with every step that is missing. */ -}}
{{- define "dure.checkSecrets" -}}
{{- $name := include "dure.name" . -}}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace -}}
{{- $config := include "dure.config" . | fromYaml -}}
{{- $isInsecure := eq (toString $config.insecure) "true" -}}
{{- $installed := include "dure.installedSecrets" . | fromYaml -}}
{{- $generatesPassword := and (not .Values.password.secretName) (include "dure.passwordSecret" .) -}}
{{- $generatesCa := and (not (.Values.peers).secretName) (include "dure.peersSecret" .) -}}
{{- $problems := list -}}

{{- if and $generatesPassword $installed.password (ne (toString $installed.password) (include "dure.generatedPassword" .)) -}}
{{- $problems = append $problems (printf "A generated password would lock out the clients of this release. Keep its password: --set password.secretName=%s" $installed.password) -}}
{{- else if and $generatesPassword $installed (not $installed.password) -}}
{{- $problems = append $problems "The chart has set no password for this release, and a generated one would lock out its clients. To keep serving anyone who can reach it, add --set config.protectedMode=false. Then see \"Password\" in docs/operating/kubernetes.md." -}}
{{- else if and $generatesPassword (not $installed) (.Values.site).join -}}
{{- $problems = append $problems "site.join needs the password of the cluster: set password.secretName, or config.protectedMode=false if it has none." -}}
{{- end -}}

{{- if and (.Values.site).join (not $config.peers) (not $isInsecure) -}}
{{- $problems = append $problems "site.join needs the CA of the cluster: set peers.secretName, or config.insecure=true if its nodes use plain text." -}}
{{- else if and $installed (not $isInsecure) -}}
{{- $was := get (default (dict) (lookup "v1" "ConfigMap" .Release.Namespace $name).data) "common.yaml" | fromYaml -}}
{{- $status := default (dict) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).status -}}
{{- if and (not $was.peers) (ne (toString $was.insecure) "false") -}}
{{- $problems = append $problems (printf "The nodes of this release use plain text, and would not reach a node that requires TLS. Add --set config.insecure=true, which gives them certificates. When \"%s rollout status statefulset/%s\" has ended, upgrade again with --set config.insecure=false." $kubectl $name) -}}
{{- else if and $generatesCa $was.peers (ne (toString $installed.peers) (include "dure.generatedCa" .)) -}}
{{- $problems = append $problems (printf "The nodes of this release would not trust a generated CA. Keep theirs: %s" (ternary "set config.peers as before" (printf "--set peers.secretName=%s" $installed.peers) (empty $installed.peers))) -}}
{{- else if and (eq (toString $was.insecure) "true") (lt (int $status.updatedReplicas) (int $status.replicas)) -}}
{{- $problems = append $problems (printf "Some pods may have no certificate yet. Keep config.insecure=true until \"%s rollout status statefulset/%s\" has ended." $kubectl $name) -}}
{{- end -}}
{{- end -}}

{{- range $value, $generates := dict "password" $generatesPassword "peers" $generatesCa -}}
{{- if and $generates (eq (toString (get $installed $value)) (toString $generates)) (not (lookup "v1" "Secret" $.Release.Namespace $generates)) -}}
{{- $problems = append $problems (printf "The secret %s was deleted, and a new one would not match the running pods. Copy its content from a pod into a secret of your own, and set %s.secretName." $generates $value) -}}
{{- end -}}
{{- end -}}

{{- if $problems -}}
{{- fail (printf "nothing was changed:\n- %s" (join "\n- " $problems)) -}}
{{- end -}}
{{- end -}}
