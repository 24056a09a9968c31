# Prometheus alerting rules. Scrape every node (hanode run --health or --metrics), because each node reports only its own view.
# Clusters that one job scrapes need different names, which the rules take from hanode_info.
groups:
  - name: hanode
    rules:
      - alert: HanodeServiceDown
        expr: max by (job, cluster, service) (hanode_service_protected * on (job, instance) group_left (cluster) max by (job, instance, cluster) (hanode_info)) == 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.service }} is down in cluster {{ $labels.cluster }}"
          do: "hanode explain {{ $labels.service }}"
      - alert: HanodeServiceDegraded
        expr: max by (job, cluster, service) (hanode_service_protected * on (job, instance) group_left (cluster) max by (job, instance, cluster) (hanode_info)) == 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} is running in cluster {{ $labels.cluster }} but would not survive the next failure"
          do: "hanode status"
      - alert: HanodeNoQuorum
        expr: hanode_quorum == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          do: "Run hanode status to see which members are unreachable"
      - alert: HanodeDaemonGone
        expr: up{job="hanode"} == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "hanode on {{ $labels.instance }} is not responding"
          do: "Run systemctl status hanode on that node"
      - alert: HanodeMoved
        expr: increase(hanode_service_moves_total{kind="failover"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} failed over"
          do: "hanode explain {{ $labels.service }}"
      - alert: HanodeAlarm
        expr: hanode_alarms{severity="crit"} > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A critical alarm is active on {{ $labels.instance }}"
          do: "Run hanode alarm list on that node"
      - alert: HanodeSlowLog
        expr: hanode_raft_fsync_p99_seconds > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Writes to the Raft log take {{ $value }} s on {{ $labels.instance }}"
          do: "Move the state directory to a faster disk"
      - alert: HanodeCopyBehind
        expr: hanode_volume_lag_seconds > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The replica of {{ $labels.service }} on {{ $labels.member }} is {{ $value }} s behind"
          do: "hanode volume status {{ $labels.service }}"
      - alert: HanodeSlowAcknowledgements
        expr: histogram_quantile(0.99, sum by (le, job, instance, service, volume) (rate(hanode_volume_ack_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Writes to {{ $labels.service }}/{{ $labels.volume }} wait {{ $value }} s for an acknowledgement"
          do: "Run hanode volume status {{ $labels.service }}, and check the link to the standby and the disks of both nodes"
