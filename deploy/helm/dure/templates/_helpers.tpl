{{- /*
"helm upgrade --reuse-values" renders with the values of the installed chart, not with this chart's values.yaml. So a value
that a released chart lacks may be missing with its whole section: read it as (.Values.section).name, and give its default here.
*/ -}}

{{- define "dure.name" -}}
{{- default .Release.Name .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "dure.headless" -}}
{{- include "dure.name" . }}-nodes
{{- end -}}

{{- define "dure.selector" -}}
app.kubernetes.io/name: dure
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "dure.labels" -}}
{{ include "dure.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{- define "dure.account" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "dure.name" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "dure.image" -}}
{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end -}}

{{- define "dure.node" -}}
{{ include "dure.name" .root }}-{{ .ordinal }}
{{- end -}}

{{- define "dure.host" -}}
{{ include "dure.node" . }}.{{ include "dure.headless" .root }}.{{ .root.Release.Namespace }}.svc
{{- end -}}

{{- /* The value "config", with the settings that follow from other values. */ -}}
{{- define "dure.config" -}}
{{- $config := deepCopy (default (dict) .Values.config) -}}
{{- $name := include "dure.name" . -}}
{{- $http := default (dict) $config.http -}}
{{- $hosts := list $name (printf "%s.%s.svc" $name .Release.Namespace) -}}
{{- $_ := set $http "hosts" (concat $hosts (default (list) .Values.httpHosts) (default (list) $http.hosts)) -}}
{{- $_ = set $config "http" $http -}}
{{- if include "dure.peersSecret" . -}}
{{- $keys := default (dict) (.Values.peers).secretKeys -}}
{{- $certificate := printf "/etc/dure-peers/%s" (default "authority.crt" $keys.certificate) -}}
{{- $key := printf "/etc/dure-peers/%s" (default "authority.key" $keys.key) -}}
{{- $_ = set $config "peers" (dict "authorityFile" $certificate "authorityKeyFile" $key) -}}
{{- end -}}
{{- /* A node rejects an empty security setting. Here null asks for the default, which is TLS only. */ -}}
{{- if kindIs "invalid" $config.insecure -}}
{{- $_ = unset $config "insecure" -}}
{{- end -}}
{{- toYaml $config -}}
{{- end -}}

{{- /* The ports of the single processes, for a network policy. Takes a list of the root and the names of ports. */ -}}
{{- define "dure.processPorts" -}}
{{- $values := (first .).Values -}}
{{- $processes := toString (default 1 ($values.config).processes) -}}
{{- if ne $processes "1" -}}
{{- range $name := rest . -}}
{{- range until (int (ternary 64 $processes (eq $processes "auto"))) }}
        - port: {{ add (get $values.ports $name) (mul 10 (add1 .)) }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Not empty if clients must use the certificate of tls.secretName. */ -}}
{{- define "dure.tlsRequired" -}}
{{- if and (.Values.tls).secretName ((.Values.config).tls).required -}}true{{- end -}}
{{- end -}}

{{- /*
TLS files are named by variables, which "dure" commands and hooks in the pod read too. Unlike the ConfigMap, variables never
change in a running pod, so they always match its volumes.
*/ -}}
{{- define "dure.tlsCertificateEnv" -}}
- name: DURE_TLS_CERTIFICATE_FILE
  value: /etc/dure-tls/tls.crt
- name: DURE_TLS_KEY_FILE
  value: /etc/dure-tls/tls.key
{{- end -}}

{{- /*
The variables with which "dure" commands verify the nodes, since they send no password in plain text. DURE_TLS_AUTHORITY_FILE allows
HTTPS only, so it must wait until all nodes have that certificate. Until then a node presents either that or its peer certificate.
*/ -}}
{{- define "dure.trustEnv" -}}
{{- if include "dure.tlsRequired" . }}
- name: DURE_TLS_AUTHORITY_FILE
  value: /etc/dure-tls/ca.crt
{{- else if eq (toString (.Values.config).insecure) "true" }}
- name: DURE_INSECURE
  value: "true"
{{- else }}
{{- if include "dure.peersSecret" . }}
- name: DURE_PEERS_AUTHORITY_FILE
  value: {{ (include "dure.config" . | fromYaml).peers.authorityFile }}
{{- end }}
{{- if (.Values.tls).secretName }}
- name: NODE_EXTRA_CA_CERTS
  value: /etc/dure-tls/ca.crt
{{- end }}
{{- end }}
{{- end -}}

{{- /* The TLS variables, mounts and volumes of the autoscaler and the backup jobs. They get no private key that they do not need. */ -}}
{{- define "dure.callerEnv" -}}
{{- include "dure.trustEnv" . }}
{{- if and (.Values.tls).secretName ((.Values.config).tls).clientAuthorityFile }}
{{ include "dure.tlsCertificateEnv" . }}
{{- end }}
{{- end -}}

{{- define "dure.callerMounts" -}}
{{- range include "dure.callerVolumes" . | fromYamlArray }}
- name: {{ .name }}
  mountPath: /etc/dure-{{ .name }}
  readOnly: true
{{- end }}
{{- end -}}

{{- define "dure.callerVolumes" -}}
{{- with (.Values.tls).secretName }}
- name: tls
  secret:
    secretName: {{ . }}
    defaultMode: 0440
    {{- if not (($.Values.config).tls).clientAuthorityFile }}
    optional: {{ empty (include "dure.tlsRequired" $) }}
    items:
      - key: ca.crt
        path: ca.crt
    {{- end }}
{{- end }}
{{- if contains "DURE_PEERS_AUTHORITY_FILE" (include "dure.trustEnv" .) }}
{{- $key := default "authority.crt" ((.Values.peers).secretKeys).certificate }}
- name: peers
  secret:
    secretName: {{ include "dure.peersSecret" . }}
    defaultMode: 0440
    items:
      - key: {{ $key }}
        path: {{ $key }}
{{- end }}
{{- end -}}

{{- /* Not empty if pod 0 starts alone, and other pods may join it. */ -}}
{{- define "dure.growsFromOne" -}}
{{- if and (eq (int .Values.founders) 1) (not (.Values.site).join) (ne (toString (.Values.config).standalone) "true") -}}true{{- end -}}
{{- end -}}

{{- define "dure.newClusterCommand" -}}
kubectl -n {{ .Release.Namespace }} exec {{ include "dure.name" . }}-0 -- touch /tmp/new-cluster
{{- end -}}

{{- /* The StatefulSet's access modes. Takes "root" and "existing", the installed StatefulSet. */ -}}
{{- define "dure.accessModes" -}}
{{- $modes := .root.Values.persistence.accessModes -}}
{{- range ((.existing).spec).volumeClaimTemplates -}}
{{- if and $modes (ne (toJson $modes) (toJson .spec.accessModes)) -}}
{{- fail (printf "persistence.accessModes cannot be changed in an installed release: leave it empty, or set it to %s" (toJson .spec.accessModes)) -}}
{{- end -}}
{{- $modes = .spec.accessModes -}}
{{- end -}}
{{- toYaml (default (list "ReadWriteOnce") $modes) -}}
{{- end -}}

{{- /* The event that deletes a node's data: stop, scale-in or never. */ -}}
{{- define "dure.dataLostOn" -}}
{{- if or (eq (toString ((.Values.config).storage).engine) "memory") (not .Values.persistence.enabled) -}}
stop
{{- else if eq .Values.persistence.whenScaled "Delete" -}}
scale-in
{{- else -}}
never
{{- end -}}
{{- end -}}

{{- /* The settings of a probe that kills the container. Without a grace period of its own, it would use the pod's. */ -}}
{{- define "dure.killingProbe" -}}
{{- toYaml (merge (deepCopy (default (dict) .)) (dict "terminationGracePeriodSeconds" 10)) -}}
{{- end -}}

{{- define "dure.check" -}}
{{- $tls := default (dict) (.Values.config).tls -}}
{{- if and (.Values.tls).secretName (or $tls.certificateFile $tls.keyFile $tls.authorityFile) -}}
{{- fail "tls.secretName provides config.tls.certificateFile, keyFile and authorityFile: set either the secret or these" -}}
{{- end -}}
{{- if and $tls.required (not (.Values.tls).secretName) (not $tls.certificateFile) -}}
{{- fail "config.tls.required needs a certificate: set tls.secretName" -}}
{{- end -}}
{{- if and (ne .Values.service.type "ClusterIP") (ne (toString $tls.required) "true") -}}
{{- fail (printf "a service of type %s is reachable from outside the Kubernetes cluster, so passwords and data need TLS: set tls.secretName and config.tls.required=true. See \"TLS for clients\" in docs/operating/kubernetes.md" .Values.service.type) -}}
{{- end -}}
{{- if and (or .Values.autoscaler.enabled (.Values.backup).enabled) (.Values.config).peers (not $tls.certificateFile) (not (include "dure.trustEnv" .)) -}}
{{- fail "the autoscaler and the backup jobs send a password only to nodes that they can verify, and they lack the files of config.peers: set peers.secretName instead, or tls.secretName" -}}
{{- end -}}
{{- if and (eq (toString (.Values.config).standalone) "true") (or (gt (int .Values.founders) 1) (gt (int .Values.nodes) 1) .Values.autoscaler.enabled) -}}
{{- fail "config.standalone=true is for a single pod, with founders=1. To add pods, first upgrade with --set config.standalone=false" -}}
{{- end -}}
{{- if and (.Values.peers).secretName (.Values.config).peers -}}
{{- fail "peers.secretName provides config.peers: set only one of them" -}}
{{- end -}}
{{- if and (.Values.site).join (not (.Values.site).name) -}}
{{- fail "site.join needs site.name" -}}
{{- end -}}
{{- if and .Values.zone.fromPodLabel (gt (int .Values.founders) 1) (not (.Values.site).join) -}}
{{- fail "zone.fromPodLabel needs founders: 1: bootstrap nodes must know each other's zones in advance, while joining nodes report their own" -}}
{{- end -}}
{{- if .Values.autoscaler.enabled -}}
{{- if lt (int (default 3 .Values.autoscaler.settings.nodesMin)) (int .Values.founders) -}}
{{- fail "autoscaler.settings.nodesMin must not be less than founders: a decommissioned bootstrap node cannot rejoin" -}}
{{- end -}}
{{- if eq (include "dure.dataLostOn" .) "stop" -}}
{{- fail "the autoscaler needs persistence and the disk engine: a decommissioned node must record that it left" -}}
{{- end -}}
{{- end -}}
{{- if and (ne (toString .Values.nodes) "") (lt (int .Values.nodes) (int .Values.founders)) -}}
{{- fail "nodes must not be less than founders" -}}
{{- end -}}
{{- end -}}
