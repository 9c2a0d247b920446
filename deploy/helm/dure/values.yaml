# Every value, its default and what it means. values.schema.json says what may stand here; docs/operating/kubernetes.md
# walks through it.

image:
  repository: dure
  # The version of the chart's application if left empty.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Name of the objects; that of the release if left empty.
fullnameOverride: ""

# Nodes that found the cluster together: pods 0 to founders - 1. Fixed when the cluster is made, and the fewest there
# can ever be. The pods above them join. Zones of the machines need 1 (see zone.fromPodLabel).
founders: 3
# Pods now; empty for as many as there are already (founders, when there are none). Set it for a change by hand; with
# the autoscaler leave it empty. Where Helm does not see the cluster ("helm template", and so Argo CD), empty is
# founders, always: see "How many pods there are" in docs/operating/kubernetes.md.
nodes: ""

clusterName: dure
# N: copies of each row.
replicas: 3
# Settings of the nodes, as in their configuration file (docs/reference/settings.md): policy, storage, limits, http, tls, ...
# Under "helm upgrade --reuse-values", null does not remove a setting: give it the value that you want.
config:
  storage:
    engine: classic-level
    durability: always

# A secret that holds the password of the cluster; none if the name is empty.
password:
  secretName: ""
  secretKey: password

# TLS between nodes: a secret with a CA certificate and its key, with which each node signs its own certificate
# (docs/operating/kubernetes.md makes one). Without it nodes speak plain text: let nobody else reach their peer port.
peers:
  secretName: ""
  # The keys of that secret; tls.crt and tls.key in one from cert-manager.
  secretKeys:
    certificate: authority.crt
    key: authority.key

# TLS for Redis and HTTP clients: a secret with tls.crt, tls.key and ca.crt, as cert-manager makes it. It is mounted at
# /etc/dure-tls. Plain text is accepted too, until config.tls.required is true; only then is ca.crt needed.
tls:
  secretName: ""

ports:
  resp: 6371
  peer: 7371
  http: 8371

# Names by which HTTP clients call the nodes, beside those of the services.
httpHosts: []

# What a node fails together with.
zone:
  # Take it from the pod's label topology.kubernetes.io/zone. Kubernetes copies it from the machine from 1.35 on (and
  # with the feature gate PodTopologyLabelsAdmission from 1.33). Without that label the zone is "default".
  # The zones of founders would have to be known beforehand: it takes founders: 1.
  fromPodLabel: false
# Spread pods over zones and machines: "required" leaves a pod pending where that is not possible.
spread:
  zones: preferred
  machines: preferred

persistence:
  # false: the data live and die with the pod.
  enabled: true
  size: 10Gi
  # The default class of the cluster if left empty.
  storageClass: ""
  # Fixed at installation. [ReadWriteOncePod] keeps a second pod off the volume, and needs a CSI driver. Empty: the mode
  # of the installed release, or else ReadWriteOnce.
  accessModes: []
  # What becomes of the volume of a pod that was taken away. Retain: it waits for the next pod of that name, and is
  # emptied then if its node had left. Delete saves the disk, and loses what a pod held that was ended before it left.
  whenScaled: Retain
  whenDeleted: Retain

# Node.js takes up to half of the memory limit for its heap. Beside that there must be room for what storage keeps in
# memory (config.storage: cacheBytes, hotBytesMax, and six times writeBufferBytes: five commit logs and the one being
# flushed), for client buffers (config.limits.bufferedBytesMax), and 300Mi for the program, its storage thread and the
# preStop hook. Indexes and filters add about 6 bytes a row.
resources:
  requests:
    cpu: "1"
    memory: 512Mi
  limits:
    memory: 1792Mi

# Before a pod ends it drains, or leaves the cluster if there are to be fewer pods.
stop:
  # Ask the API server whether this pod is one too many. Needs the service account.
  leaveWhenScaledDown: true
  # A pod that stays a member serves on for so long while its health says that it ends: until everybody knows.
  drainGrace: 5s
  # A node that leaves gives away all it holds, and several leave one after the other. This is only the most they get:
  # any other stop takes seconds.
  gracePeriodSeconds: 86400

probes:
  # A node that joins opens its doors when it was taken in: this times startup.periodSeconds is how long that may take.
  startup:
    periodSeconds: 5
    failureThreshold: 120
  liveness:
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  readiness:
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2

disruptionBudget:
  enabled: true
  maxUnavailable: 1

service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  create: true
  # That of the objects if left empty.
  name: ""
  annotations: {}

networkPolicy:
  enabled: false
  # Who may speak to the Redis port and to HTTP, beside the nodes themselves: peers of a NetworkPolicy. Empty: all.
  clients: []

# Lets the number of pods follow the load (docs/operating/autoscaling.md).
autoscaler:
  enabled: false
  # Only say what would be done.
  dryRun: false
  # For /health/live, /metrics and /decisions.
  port: 9371
  # By name as in docs/operating/autoscaling.md. nodesMin must not be less than founders.
  settings:
    nodesMin: 3
    nodesMax: 9
    cpuTarget: 0.7
    coolDownMs: 5m
  resources:
    requests:
      cpu: 50m
      memory: 192Mi
    limits:
      memory: 384Mi

# More volumes for the pods of nodes, and their mounts, as Kubernetes spells them: for files that config names.
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Data files are private to the node's user. The default policy would open them to the group at every mount.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
