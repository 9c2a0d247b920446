# All values with their defaults. values.schema.json validates them; docs/operating/kubernetes.md is the guide.

image:
  repository: dure
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Name of the Kubernetes objects. Empty: the release name.
fullnameOverride: ""

# Number of bootstrap nodes: pods 0 to founders - 1 create the cluster, and later pods join it. Fixed at installation,
# and also the minimum cluster size. Must be 1 with zone.fromPodLabel. With 1, the pod creates the cluster only on a
# command that the installation prints, unless config.standalone is true, which lets no other pod join.
founders: 3
# Number of pods. Empty: keep the current number (founders at installation). Set it to scale manually; leave it empty
# with the autoscaler. Where Helm cannot query the cluster ("helm template", and so Argo CD), empty always means
# founders: see docs/operating/kubernetes.md.
nodes: ""

clusterName: dure
# N, the replication factor.
replicas: 3
# Node settings, as in the configuration file (docs/reference/settings.md): policy, storage, limits, http, tls, ...
# Under "helm upgrade --reuse-values", null does not remove a setting: give it the value that you want.
config:
  storage:
    # disk or memory.
    engine: disk
    durability: always

# A secret that holds the password of the cluster. Empty: the chart generates one at installation, unless
# config.protectedMode is false. With "helm template", and so Argo CD, name your own here and under peers.
password:
  secretName: ""
  secretKey: password

# TLS between nodes: a secret with a CA certificate and its key, with which each node signs its own certificate.
# Empty: the chart generates one.
peers:
  secretName: ""
  # The keys of that secret; tls.crt and tls.key in one from cert-manager.
  secretKeys:
    certificate: authority.crt
    key: authority.key

# TLS for Redis and HTTP clients: a secret with tls.crt, tls.key and ca.crt, as cert-manager creates it. It is mounted at
# /etc/dure-tls. Plain text is accepted too, until config.tls.required is true.
tls:
  secretName: ""

ports:
  resp: 6371
  peer: 7371
  http: 8371

# Host names that HTTP clients may use, in addition to those of the services.
httpHosts: []

# One site of several: docs/operating/kubernetes.md#sites.
site:
  # The site of the pods that join.
  name: ""
  # HTTP addresses of nodes in another site. If there are any, all pods join that cluster and none creates one.
  join: []

# The failure domain of a node.
zone:
  # Take it from the pod's label topology.kubernetes.io/zone. Kubernetes copies it from the machine from 1.35 on (and
  # with the feature gate PodTopologyLabelsAdmission from 1.33). Without that label the zone is "default".
  # Requires founders: 1, because several bootstrap nodes would have to know their zones in advance.
  fromPodLabel: false
# Spread pods over zones and machines: "required" leaves a pod pending where that is not possible.
spread:
  zones: preferred
  machines: preferred

persistence:
  # false: the data is lost when the pod is deleted.
  enabled: true
  size: 10Gi
  # Empty: the cluster's default storage class.
  storageClass: ""
  # Fixed at installation. [ReadWriteOncePod] keeps a second pod off the volume, and needs a CSI driver. Empty: the mode
  # of the installed release, or else ReadWriteOnce.
  accessModes: []
  # What happens to a pod's volume on scale-in. Retain: the next pod of that name reuses it, and empties it if its node was
  # decommissioned. Delete: frees the disk, but loses the data of a pod that was killed before decommissioning finished, and
  # all data on scaling to 0.
  whenScaled: Retain
  whenDeleted: Retain

# Node.js uses up to half of the memory limit for its heap. The rest must have room for the storage engine
# (config.storage: cacheBytes, hotBytesMax, and six times writeBufferBytes: five memtables and the one being
# flushed), for client buffers (config.limits.bufferedBytesMax), and 300Mi for the process, its storage thread and the
# preStop hook. Indexes and filters add about 6 bytes per row. With a lower limit, down to 512Mi, the defaults of
# those settings shrink in proportion. With config.processes, multiply all of this by their number.
resources:
  requests:
    cpu: "1"
    memory: 512Mi
  limits:
    memory: 1792Mi

# Before a pod stops it drains or, on scale-in, decommissions its node.
stop:
  # Ask the API server whether this pod is being replaced, scaled in or paused. Needs the service account.
  # false: every pod only drains, without waiting for other members.
  leaveWhenScaledDown: true
  # A pod delays its stop for up to this long while another member is down or rebuilding. If stopping could lose data,
  # only gracePeriodSeconds limits the wait.
  waitForMembers: 10m
  # A pod that remains a member keeps serving for this long while its readiness check fails, so that clients can move.
  drainGrace: 5s
  # A decommissioning node transfers all its data, and nodes are decommissioned one at a time. This is an upper limit:
  # in a healthy cluster any other stop takes seconds.
  gracePeriodSeconds: 86400

probes:
  # A joining node opens its listeners once it is admitted, which may take up to failureThreshold times periodSeconds.
  startup:
    periodSeconds: 5
    failureThreshold: 120
    terminationGracePeriodSeconds: 10
  # A hung node fails the probe after about 25 s, and is killed 10 s later.
  liveness:
    periodSeconds: 5
    timeoutSeconds: 5
    failureThreshold: 4
    terminationGracePeriodSeconds: 10
  readiness:
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2

disruptionBudget:
  enabled: true
  maxUnavailable: 1

service:
  # NodePort and LoadBalancer need tls.secretName and config.tls.required.
  type: ClusterIP
  annotations: {}

serviceAccount:
  create: true
  # Empty: the name of the other objects.
  name: ""
  annotations: {}

networkPolicy:
  enabled: false
  # NetworkPolicy peers that may connect to the Redis and HTTP ports, in addition to the nodes. Empty: all.
  clients: []

# Scales the number of pods with the load (docs/operating/autoscaling.md).
autoscaler:
  enabled: false
  # Log decisions without acting on them.
  dryRun: false
  # For /health/live, /metrics and /decisions.
  port: 9371
  # Described in docs/operating/autoscaling.md. nodesMin must not be less than founders.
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

# A CronJob that runs "dure backup" and then "dure backup prune" (docs/operating/backups.md). Set s3.url or volume.
backup:
  enabled: false
  # The alert DureBackupOld expects a backup every day.
  schedule: "0 3 * * *"
  # When to archive the change feed for "dure restore --at", such as "* * * * *". Empty: only with each backup.
  archiveSchedule: ""
  # Empty: the time zone of the controller manager.
  timeZone: ""
  # Number of backups to keep.
  keep: 7
  s3:
    # s3://bucket/prefix
    url: ""
    # The URL of an S3-compatible server. Empty: AWS.
    endpoint: ""
    # Allow an http:// endpoint, to which the data and the password hashes travel in plain text.
    allowHttp: false
    # "path" or "virtual": whether requests name the bucket in the path or in the host name. Empty: path with an endpoint.
    addressing: ""
    region: ""
    # A secret whose keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any other of the AWS SDK.
    secretName: ""
  # A volume source in Kubernetes syntax, such as persistentVolumeClaim: { claimName: backups }.
  volume: {}
  # A user and a secret with its password. Empty: the default user, with the password of the cluster.
  user: ""
  password:
    secretName: ""
    secretKey: password
  # A service account that grants access to S3, instead of s3.secretName.
  serviceAccountName: ""
  # Further options of "dure backup", such as --may-shrink=1 or --accept=ID.
  extraArgs: []
  # A job that runs for longer is stopped.
  deadlineSeconds: 72000
  resources:
    requests:
      cpu: 500m
      memory: 384Mi
    limits:
      memory: 768Mi

# Additional volumes and mounts for the node pods, in Kubernetes syntax, for files that config refers to.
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
