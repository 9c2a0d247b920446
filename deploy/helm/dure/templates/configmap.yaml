{{- $root := . -}}
{{- $name := include "dure.name" . -}}
{{- $joins := list -}}
{{- range $ordinal := until (int .Values.founders) -}}
{{- $joins = append $joins (printf "%s:%d" (include "dure.host" (dict "root" $root "ordinal" $ordinal)) (int $root.Values.ports.http)) -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dure.labels" . | nindent 4 }}
data:
  # Settings shared by all nodes. Names and addresses come from the pod's environment variables.
  common.yaml: |
    clusterName: {{ .Values.clusterName | quote }}
    replicas: {{ .Values.replicas }}
    dataDir: /data
    bind: 0.0.0.0
    ports:
      resp: {{ .Values.ports.resp }}
      peer: {{ .Values.ports.peer }}
      http: {{ .Values.ports.http }}
    {{- include "dure.config" . | nindent 4 }}
  # The bootstrap nodes, identical for each of them. Omitted if there is only one.
  founders.yaml: |
    {{- if gt (int .Values.founders) 1 }}
    members:
      {{- range $ordinal := until (int .Values.founders) }}
      - id: {{ include "dure.node" (dict "root" $root "ordinal" $ordinal) }}
        host: {{ include "dure.host" (dict "root" $root "ordinal" $ordinal) }}
        respPort: {{ $root.Values.ports.resp }}
        peerPort: {{ $root.Values.ports.peer }}
        httpPort: {{ $root.Values.ports.http }}
      {{- end }}
    {{- end }}
  start.sh: |
    #!/bin/sh
    # Starts the node of this pod: a bootstrap node or a joining node.
    set -eu
    # Process 1 receives only the signals that it handles.
    trap 'exit 0' TERM
    # A missing label yields an empty variable.
    [ -n "${DURE_ZONE:-}" ] || unset DURE_ZONE
    # In a pod with an IPv6 address, this binds all addresses, including 127.0.0.1.
    case "${POD_IP:-}" in *:*) export DURE_BIND="::" ;; esac
    flags=
    new=true
    [ ! -e /tmp/node.yaml ] || new=false
    cp /etc/dure/common.yaml /tmp/node.yaml
    if [ "${POD_NAME##*-}" -ge {{ int .Values.founders }} ]; then
      # The volume may belong to a decommissioned node. The pod that just left keeps it, so that it does not rejoin.
      if $new; then dure autoscale pod-start --id "$POD_NAME" --volume /data || true; fi
      export DURE_JOIN="{{ join "," $joins }}"
    else
      {{- if (.Values.site).join }}
      export DURE_JOIN="{{ join "," .Values.site.join }}"
      {{- else if gt (int .Values.founders) 1 }}
      cat /etc/dure/founders.yaml >> /tmp/node.yaml
      {{- else if include "dure.growsFromOne" . }}
      # An empty volume may be a lost one, so this pod creates a cluster only when it is told to. Otherwise it joins through its neighbour.
      export DURE_STANDALONE=false
      next="{{ include "dure.host" (dict "root" $root "ordinal" 1) }}:{{ .Values.ports.http }}"
      until [ -e /data/identity.json ] || [ -e /data/members.json ]; do
        if node -e 'fetch(process.argv[1], { signal: AbortSignal.timeout(3000) }).then(() => process.exit(0), () => process.exit(1))' "http://$next/health/live"; then
          export DURE_JOIN="$next"
          break
        fi
        {{- if eq (include "dure.dataLostOn" .) "stop" }}
        # These storage settings keep nothing across a stop of all pods.
        touch /tmp/new-cluster
        {{- end }}
        if [ -e /tmp/new-cluster ]; then
          rm /tmp/new-cluster
          flags=--new-cluster
          break
        fi
        echo "The volume is empty, and no other pod answers. To create a new cluster: {{ include "dure.newClusterCommand" . }}"
        sleep 3
      done
      {{- else }}
      export DURE_STANDALONE=true
      {{- end }}
    fi
    {{- with (.Values.site).name }}
    [ -z "${DURE_JOIN:-}" ] || export DURE_SITE="{{ . }}"
    {{- end }}
    # A node exits within 8 s of SIGTERM unless it is hung, and Kubernetes would then wait for the whole grace period.
    # Nothing in a container can kill its process 1, so this script keeps that role.
    dure start --config /tmp/node.yaml $flags &
    node=$!
    trap 'kill "$node"; { sleep 10; kill -KILL "$node"; } & wait "$node"; exit $?' TERM
    wait "$node"
  stop.sh: |
    #!/bin/sh
    # Before the pod stops: decommission the node on scale-in. Otherwise wait for the other members, and drain.
    {{- if .Values.stop.leaveWhenScaledDown }}
    export POD_FOUNDERS={{ int .Values.founders }} POD_DATA_LOST_ON={{ include "dure.dataLostOn" . }} POD_WAIT={{ default "10m" .Values.stop.waitForMembers }}
    dure pod-stop --node "127.0.0.1:{{ .Values.ports.http }}" --id "$POD_NAME" --kubernetes {{ $name }} --namespace {{ .Release.Namespace }} && exit 0
    {{- end }}
    dure node drain "$POD_NAME" --node "127.0.0.1:{{ .Values.ports.http }}" --grace {{ .Values.stop.drainGrace }} || true
