# Rules for Prometheus: rule_files: [alerts.yaml]. The scrape job's name must begin with "racos".
groups:
  - name: racos
    rules:
      - alert: RacosNoMajority
        # Of members that do not answer, `up` is all there is.
        expr: >-
          max by (job) (etcd_server_has_leader{job=~"racos.*"}) == 0
          or max by (job) (up{job=~"racos.*"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no majority: writes and linearizable reads fail"
      - alert: RacosMemberDown
        expr: up{job=~"racos.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: RacosNetworkLost
        expr: max by (job, instance) (racos_peer_network_lost{job=~"racos.*"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches a member by one of its two networks only"
      - alert: RacosLinkBroken
        expr: max by (job, instance) (racos_peer_detour{job=~"racos.*"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches a member through a third one only"
      - alert: RacosMemberUnsteady
        # To the one whose network flaps, any other may look so.
        expr: sum by (job, member) (racos_peer_unsteady{job=~"racos.*"}) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} falls silent again and again"
      - alert: RacosAlarm
        expr: max by (job) (racos_alarms{job=~"racos.*"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has an alarm: `etcdctl alarm list` names it"
      - alert: RacosStatesDiffer
        expr: increase(racos_audits_differing_total{job=~"racos.*"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found a member whose state differs; it heals itself"
      - alert: RacosDiskNearlyFull
        expr: >-
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~"racos.*"}
          / (etcd_server_quota_backend_bytes{job=~"racos.*"} > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
      - alert: RacosDiskShort
        expr: racos_disk_short{job=~"racos.*"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: nothing new is taken"
      - alert: RacosNoRoomForState
        expr: racos_state_lacks_room{job=~"racos.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot catch up: its disk has no room for the others' state"
      - alert: RacosFragmentsMissing
        expr: racos_fragments_missing{job=~"racos.*"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still lacks fragments of {{ $value }} batches"
      - alert: RacosCopyIncomplete
        expr: racos_copy_incomplete{job=~"racos.*"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is one of two members, and lacks large values"
      - alert: RacosFragmentsDamaged
        expr: racos_fragments_corrupt{job=~"racos.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot rebuild {{ $value }} batches"
      - alert: RacosFilesDamaged
        expr: racos_files_damaged{job=~"racos.*"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but files that a start needs are gone or damaged"
      - alert: RacosSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"racos.*"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
      - alert: RacosDiskHangs
        expr: racos_disk_stalled{job=~"racos.*"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a sync of {{ $labels.instance }} does not end, and it takes no part"
      - alert: RacosStraggler
        # To be far away is mostly meant.
        expr: avg_over_time(racos_straggler{job=~"racos.*", reason!="distance"}[10m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the others do not wait for {{ $labels.instance }} because of its {{ $labels.reason }}"
      - alert: RacosOverloaded
        expr: racos_calls_waiting{job=~"racos.*"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} calls ({{ $labels.kind }}) wait for their turn at {{ $labels.instance }}"
      - alert: RacosFewDescriptors
        expr: process_open_fds{job=~"racos.*"} / process_max_fds{job=~"racos.*"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has few file descriptors left"
