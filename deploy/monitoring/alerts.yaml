# Alert rules for Prometheus: docs/operating/monitoring.md explains each alert and what to do about it.
# severity "page" needs immediate action; "ticket" can wait for working hours.
#
# The labels cluster, namespace and job together identify a Dure cluster, and every aggregation keeps them. Any of them
# may be missing. Scrape all nodes of one Dure cluster, and nothing else, under one combination of these labels.
groups:
  - name: dure-page
    rules:
      # A cluster is expected for a day after its last scrape, and for as long as it has targets in the job "dure".
      - alert: DureClusterDown
        expr: >-
          group by (cluster, namespace, job) (last_over_time(dure_verdict[1d]) or up{job="dure"})
          unless group by (cluster, namespace, job) (dure_verdict)
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped: the cluster is down or unreachable, and no other alert can fire for it"
      - alert: DureNoQuorum
        expr: max by (cluster, namespace, job) (dure_partitions_without_quorum) > 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: Requests on some keys fail because too few of their replicas are reachable
      - alert: DureMajorityLost
        expr: max by (cluster, namespace, job) (dure_partitions_majority_lost) > 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Most replicas of some keys have lost their disks, and requests are refused until an operator runs dure node accept-loss"
      # Quorum, lost majorities and storage have alerts of their own; the siblings and hints limits too.
      - alert: DureRefusingRequests
        expr: dure_refusing{reason!~"quorum-lost|majority-lost|storage-.*|siblings-full|hints-full"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests ({{ $labels.reason }}): dure status says what to do"
      - alert: DureStorage
        expr: dure_storage_failed == 1 or dure_storage_full == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The storage of {{ $labels.instance }} failed, or is full and rejects writes
      - alert: DureDiskStalled
        expr: dure_storage_stalled == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} does not complete its writes: check it, or stop the node and replace the disk"
      - alert: DureHintsFilling
        expr: dure_hints_bytes / on (cluster, namespace, job, instance, process) group_left () dure_hints_bytes_max > 0.8
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has used over 80 % of its hint storage for {{ $labels.peer }}"
      - alert: DureHintsUnreadable
        expr: dure_hints_unreadable > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Hints that {{ $labels.instance }} stores for other nodes fail their checksum
      # A crashed node counts at once. One that was stopped cleanly ("left") counts when no peer has seen it alive for
      # five minutes: nodes are scraped at different times, so in a rolling restart two often appear stopped together.
      - alert: DureTwoNodesDown
        expr: >-
          count by (cluster, namespace, job) (
            max by (cluster, namespace, job, peer) (dure_peer_status{status="down",peer!~".+~.+"}) == 1
            or (
              max by (cluster, namespace, job, peer) (dure_peer_status{status="left",peer!~".+~.+"}) == 1
              unless max by (cluster, namespace, job, peer) (max_over_time(dure_peer_status{status="alive"}[5m])) == 1
            )
          ) >= 2
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} nodes are down or stopped: one more failure may lose quorum"
      - alert: DureSiteUnreachable
        expr: min by (cluster, namespace, job, site) (dure_site_members_reachable) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Site {{ $labels.site }} is down or cut off: see Losing a site in docs/operating/sites.md"
  - name: dure-ticket
    rules:
      - alert: DureMetricsAbsent
        expr: absent_over_time(dure_verdict[1d])
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Prometheus has no metrics of any Dure node: check the scrape configuration, and that the nodes are running"
      - alert: DureScrapeFailed
        expr: up == 0 and on (cluster, namespace, job) dure_verdict
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: the node is down, or its HTTP port is unreachable"
      # The live nodes are the peers that one node sees alive, and that node itself.
      - alert: DureTargetMissing
        expr: >-
          max by (cluster, namespace, job) (sum by (cluster, namespace, job, instance) (dure_peer_status{status="alive",peer!~".+~.+",process=~"|1"}) + 1)
          - count by (cluster, namespace, job) (up) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} live nodes of {{ $labels.job }} are not scrape targets, so their alerts cannot fire: add them to Prometheus"
      - alert: DureNotReady
        expr: dure_ready == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is running but not accepting requests: GET /health/ready says why"
      # "left" means stopped cleanly. A decommissioned or removed node is no member, and has no series.
      - alert: DureNodeDown
        expr: max by (cluster, namespace, job, peer) (dure_peer_status{status=~"down|left"}) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is down or stopped, so its keys have one replica fewer: start it, or run dure node remove"
      - alert: DureReplacementSoon
        expr: >-
          min by (cluster, namespace, job, peer) (dure_replacement_seconds) < 900
          unless on (cluster, namespace, job) dure_replacement_blocked
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The other nodes take over the replicas of {{ $labels.peer }} in {{ $value | humanizeDuration }}: start it, or postpone that with dure node maintenance"
      - alert: DureReplacementBlocked
        expr: >-
          max by (cluster, namespace, job, obstacle) (dure_replacement_blocked)
          and on (cluster, namespace, job) min by (cluster, namespace, job) (dure_replacement_seconds) == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "A node stays down, and the cluster cannot replace it ({{ $labels.obstacle }}): dure status says why"
      - alert: DureNodeReplaced
        expr: min by (cluster, namespace, job, peer) (dure_replaced_age_seconds)
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} was replaced {{ $value | humanizeDuration }} ago: start it, and it joins again, or run dure node remove if it is gone for good"
      - alert: DureSiteLag
        expr: >-
          max by (cluster, namespace, job, site) (dure_site_lag_seconds) > 60
          and min by (cluster, namespace, job, site) (dure_site_members_reachable) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Site {{ $labels.site }} is reachable but lags by over 60 s: check the link to it, and its load"
      # Only in a cluster that has survived it before: two sites without a witness never do.
      - alert: DureSiteLossNotSurvived
        expr: >-
          max by (cluster, namespace, job, site) (dure_site_loss_survived) == 0
          and max by (cluster, namespace, job, site) (max_over_time(dure_site_loss_survived[7d])) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Linearizable keys would stop if site {{ $labels.site }} failed now: bring back the nodes that are down elsewhere"
      - alert: DureLag
        expr: >-
          max by (cluster, namespace, job, peer) (dure_replication_lag_seconds) > 60
          and min by (cluster, namespace, job, peer) (dure_peer_status{status="alive"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is up but its replication lag is over 60 s: check its disk and network"
      - alert: DureChangeWaits
        expr: max by (cluster, namespace, job) (dure_change_waits_for) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: A membership change is blocked by an unavailable member
      - alert: DureNotWhole
        expr: dure_whole == 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} lost data and has not finished rebuilding: check that its peers are up"
      - alert: DureUnsafeLocks
        expr: increase(dure_unsafe_locks_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: Locks are taken on keys whose policy is not linearizable; dure status says what to do
      - alert: DureSiblingsRefused
        expr: increase(dure_siblings_refused_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Writes are rejected at the sibling limit: a client does not pass back the context of its read"
      - alert: DureHorizonHeld
        expr: dure_horizon_partitions_held > 0
        labels: { severity: ticket }
        annotations:
          summary: Tombstone garbage collection is stalled; GET /status names the member that blocks it
      - alert: DureClocks
        expr: max by (cluster, namespace, job, peer) (abs(dure_peer_clock_offset_seconds)) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of {{ $labels.peer }} is skewed: at limits.clockOffsetMaxMs writes are rejected"
      - alert: DureRowsDamaged
        expr: increase(dure_rows_damaged_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: Rows on the disk of {{ $labels.instance }} fail their checksum
      - alert: DureTypeConflicts
        expr: increase(dure_type_conflicts_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Keys were written concurrently as two types, and one value is discarded: the log of {{ $labels.instance }} has their prefix"
      - alert: DurePoliciesDiffer
        expr: stddev by (cluster, namespace, job) (dure_policy_fingerprint) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The nodes use different policies: dure policy list shows them"
      - alert: DureStorageStalls
        expr: increase(dure_storage_stalls_total[10m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Writes on {{ $labels.instance }} are stalling because the disk cannot keep up
      - alert: DureMemberSlow
        expr: max by (cluster, namespace, job, peer) (dure_peer_slow) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is much slower than the other members: check its disk, CPU and network"
      # One failure changes the leader of every group that a node led, so the changes are divided by the most groups that
      # a node has led. Restarts and upgrades do not count, since they have other reasons.
      - alert: DureFrequentElections
        expr: >-
          sum by (cluster, namespace, job) (increase(dure_leader_changes_total{reason=~"down|silent|slow|no-majority|storage|clock"}[30m]))
          / clamp_min(max by (cluster, namespace, job) (sum by (cluster, namespace, job, instance) (max_over_time(dure_groups_led[30m]))), 1)
          >= 5
        labels: { severity: ticket }
        annotations:
          summary: "Leaders failed five times or more in 30 minutes, and requests waited each time: dure status says which, and why"
      # A node remembers these updates for 24 hours, also across restarts.
      - alert: DureUpdatesWithoutMajority
        expr: sum by (cluster, namespace, job) (dure_without_majority_updates) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} updates ran without a majority, so an increment may be lost or a lock granted twice: dure status names their prefixes"
      - alert: DureDetour
        expr: dure_peer_detour == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $labels.peer }} only through another node: check the network between them"
      - alert: DureCertificateExpires
        expr: dure_certificate_warning_timestamp_seconds < time() or dure_peer_certificate_warning_timestamp_seconds < time()
        labels: { severity: ticket }
        annotations:
          summary: "A certificate of {{ $labels.instance }}, or its CA, expires soon or has expired: dure status names it"
      # For daily backups. A cluster that never had a backup has no such metric.
      - alert: DureBackupOld
        expr: min by (cluster, namespace, job) (dure_backup_age_seconds) > 26 * 3600
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The last good backup of {{ $labels.job }} is over 26 hours old: check the output of dure backup"
      # Only for targets with the label backup="required", since a cache needs no backup.
      - alert: DureBackupMissing
        expr: max by (cluster, namespace, job) (dure_backup_timestamp_seconds{backup="required"}) == 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }} has never been backed up: run dure backup, and schedule it"
      - alert: DureBackupShrunk
        expr: max by (cluster, namespace, job) (dure_backup_shrunk) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The latest backup of {{ $labels.job }} has shrunk sharply, so data may have been deleted by mistake: dure status says what to do"
      - alert: DureChangeFeedFull
        expr: >-
          max by (cluster, namespace, job) (dure_changes_bytes / dure_changes_bytes_max) > 0.8
          or max by (cluster, namespace, job) (dure_changes_cut_short) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The change feed of {{ $labels.job }} is near its size limit, or already drops records early: raise the limit with dure changes enable --max-size"
      # Records are dropped by a change of the cluster state, so a feed that stays above its limit can fill the disks.
      - alert: DureChangeFeedOverLimit
        expr: max by (cluster, namespace, job) (dure_changes_bytes / dure_changes_bytes_max) > 1.2
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "The change feed of {{ $labels.job }} cannot drop records, and grows beyond its size limit: run dure status, and start or remove the members that are down"
      # A feed that no backup has ever archived raises no alert, since it may serve only readers.
      - alert: DureChangeArchiveLate
        expr: min by (cluster, namespace, job) (dure_changes_archive_late) == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The change feed of {{ $labels.job }} will soon drop records that are not archived, and those times cannot be restored: run dure backup now, and more often"
      - alert: DureRedisReplicaRefused
        expr: dure_redis_replicas_refused > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} refuses a Redis or Valkey replica, which lacks data: dure status says why"
      - alert: DureNotWell
        expr: max by (cluster, namespace, job) (dure_verdict) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The cluster is degraded or critical; dure status says why, and what to do
