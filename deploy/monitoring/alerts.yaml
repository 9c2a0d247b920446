# Alert rules for Prometheus: "What to alert on" in docs/monitoring.md says why, and what to do.
# severity "page" is to wake somebody; "ticket" can wait for the morning.
groups:
  - name: dure-page
    rules:
      - alert: DureNoQuorum
        expr: max(dure_partitions_without_quorum) > 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: Requests on some keys fail, since too few of their nodes are reached
      - alert: DureStorage
        expr: dure_storage_failed == 1 or dure_storage_full == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The storage of {{ $labels.instance }} failed, or is full and takes no writes
      - alert: DureHintsFilling
        expr: dure_hints_bytes / on (instance) group_left () dure_hints_bytes_max > 0.8
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} can soon keep no more for {{ $labels.peer }}, which is away"
      - alert: DureHintsUnreadable
        expr: dure_hints_unreadable > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Rows that {{ $labels.instance }} keeps for other nodes fail their checksum
      - alert: DureTwoNodesDown
        expr: count(max by (peer) (dure_peer_status{status="down"}) == 1) >= 2
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} nodes are down: the next one may cost a quorum"
  - name: dure-ticket
    rules:
      - alert: DureNodeDown
        expr: max by (peer) (dure_peer_status{status="down"}) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is down: its keys have one copy less, and hints pile up"
      - alert: DureLag
        expr: max by (peer) (dure_replication_lag_seconds) > 60 and min by (peer) (dure_peer_status{status="alive"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is alive and does not catch up: look at its disk and network"
      - alert: DureChangeWaits
        expr: max(dure_change_waits_for) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: A change of the members waits for one that is away
      - alert: DureNotWhole
        expr: dure_whole == 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} lost data and is not rebuilt: are its peers there?"
      - alert: DureUnsafeLocks
        expr: increase(dure_unsafe_locks_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: Locks are taken on keys whose policy is not strict; dure status says what to do
      - alert: DureSiblingsRefused
        expr: increase(dure_siblings_refused_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Keys with siblings are full and refuse writes: a client does not hand back the context"
      - alert: DureHorizonHeld
        expr: dure_horizon_partitions_held > 0
        labels: { severity: ticket }
        annotations:
          summary: Deleted keys are not collected; GET /status names the member who holds it up
      - alert: DureClocks
        expr: max by (peer) (abs(dure_peer_clock_offset_seconds)) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of {{ $labels.peer }} differs: at limits.clockOffsetMaxMs writes are refused"
      - alert: DureRowsDamaged
        expr: increase(dure_rows_damaged_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: The disk of {{ $labels.instance }} gives back other bytes than were written
      - alert: DureTypeConflicts
        expr: increase(dure_type_conflicts_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Keys were written as two types at once, and one of them goes: the log of {{ $labels.instance }} says how they begin"
      - alert: DurePoliciesDiffer
        expr: stddev(dure_policy_fingerprint) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The nodes go by different policies: dure policy list shows them"
      - alert: DureStorageStalls
        expr: increase(dure_storage_stalls_total[10m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Writes at {{ $labels.instance }} wait for the disk, which cannot keep up
      - alert: DureNotWell
        expr: max(dure_verdict) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The cluster is not well; dure status says why, and what to do
