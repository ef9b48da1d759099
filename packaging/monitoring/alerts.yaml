# Alerts for Prometheus, by the metrics of docs/reference/metrics.md. In prometheus.yml: rule_files: [alerts.yaml]
groups:
  - name: cassiopeia
    rules:
      - alert: CassiopeiaNodeDown
        expr: up{job="cassiopeia"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: >-
            Requests go on as long as a majority of each key's replicas is live. Start it again. If its data is lost,
            start it empty with --join and --add, or another node and type cassio members --replace {{ $labels.instance }}=NEW.

      - alert: CassiopeiaLaneDown
        expr: cassiopeia_lane_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'lane {{ $labels.lane }} of {{ $labels.instance }} does not answer'
          description: Read the machine's log. If the lane has data, stop no other machine until it is back.

      - alert: CassiopeiaHostHasMajority
        expr: max(cassiopeia_problem_seconds{problem="host-majority"}) > 600
        labels: { severity: warning }
        annotations:
          summary: 'one host holds a majority of the replicas of some keys'
          description: They lose their quorum if it fails. cassio status names the host, and says what to do.

      - alert: CassiopeiaPartitionsUnavailable
        expr: max(cassiopeia_partitions{state="unavailable"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions have no quorum'
          description: >-
            Their keys cannot be read or written at QUORUM. Start the nodes that are down; cassio status names them.
            If most voters are lost for good, restart a node that is left once with --recover EPOCH.

      - alert: CassiopeiaNoLeader
        expr: max(cassiopeia_problem_seconds{problem="no-leader"}) > 60
        labels: { severity: critical }
        annotations:
          summary: 'the voters have had no working leader for {{ $value | humanizeDuration }}'
          description: Members, users and keyspaces cannot change, and no replica is rebuilt. cassio status says what to do.

      - alert: CassiopeiaDatacenterCutOff
        expr: |
          count by (datacenter) (max by (instance, datacenter) (cassiopeia_datacenter_members{state="alive"}) == 0
            and on (instance, datacenter) cassiopeia_datacenter_replicas > 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.datacenter }} does not answer {{ $value }} of the other nodes'
          description: >-
            The link is cut, or its nodes are down. LOCAL_ONE goes on elsewhere, and QUORUM on the side with most of the homes' replicas.
            If it is lost for good, make sure that its nodes have stopped; cassio status then has the command.

      - alert: CassiopeiaDatacenterWithoutQuorum
        expr: |
          max by (datacenter) (cassiopeia_datacenter_partitions{state="unavailable"}
            and on (instance, datacenter) cassiopeia_datacenter_replicas{own="true"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions lack most of their replicas in {{ $labels.datacenter }}'
          description: EACH_QUORUM fails for them, and LOCAL_QUORUM may fail there. Start the nodes that are down.

      - alert: CassiopeiaKeyspaceNearQuota
        expr: max by (keyspace) (cassiopeia_keyspace_bytes / cassiopeia_keyspace_quota_bytes) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the keyspace {{ $labels.keyspace }} uses {{ $value | humanizePercentage }} of its quota'
          description: >-
            Sets are refused above it. Delete keys, or type cassio keyspace {{ $labels.keyspace }} --quota SIZE.

      - alert: CassiopeiaClockWrong
        expr: max by (node) (cassiopeia_problem_seconds{problem="clock"}) > 60
        labels: { severity: critical }
        annotations:
          summary: 'the clock of {{ $labels.node }} has been wrong for {{ $value | humanizeDuration }}'
          description: >-
            The node serves nothing until its clock is right. Set it, and keep it right by NTP, with
            timedatectl set-ntp true or chrony.

      - alert: CassiopeiaDiskSlow
        expr: max by (node) (cassiopeia_problem_seconds{problem="disk-slow"}) > 120
        labels: { severity: warning }
        annotations:
          summary: 'the disk of {{ $labels.node }} has been slow for {{ $value | humanizeDuration }}'
          description: >-
            Its writes take far longer than those of its peers, or single ones a second or more. See what else uses it,
            with iostat -x 1 or iotop.

      - alert: CassiopeiaNodeSlow
        expr: max by (node, problem) (cassiopeia_problem_seconds{problem=~"processor-slow|link-slow"}) > 120
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} has been slower than its peers for {{ $value | humanizeDuration }}: {{ $labels.problem }}'
          description: Requests will be slow if another replica fails. cassio status has the figures, and says what to check.

      - alert: CassiopeiaVersionsDiffer
        expr: max(cassiopeia_problem_seconds{problem="versions"}) > 3600
        labels: { severity: warning }
        annotations:
          summary: 'an upgrade has been unfinished for {{ $value | humanizeDuration }}'
          description: The nodes run different versions. cassio status names them; upgrade those that are behind.

      - alert: CassiopeiaNodeCannotJoin
        expr: max by (node, problem) (cassiopeia_problem_seconds{problem=~"joining|moving"}) > 600
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} has waited for {{ $value | humanizeDuration }} to join or to get its data'
          description: cassio status says what it waits for, and cassio members how far the change is.

      - alert: CassiopeiaKeyspaceLacksReplicas
        expr: max(cassiopeia_problem_seconds{problem="lost-replicas"}) > 3600
        labels: { severity: warning }
        annotations:
          summary: 'a keyspace has lacked the replicas of a lost datacenter for {{ $value | humanizeDuration }}'
          description: The loss of another datacenter could empty it. cassio status names it, and the command to type.

      - alert: CassiopeiaPartitionsDegraded
        expr: max(cassiopeia_partitions{state="degraded"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions miss a replica'
          description: Start the node that is down, or replace it with cassio members.

      - alert: CassiopeiaRequestsFail
        expr: |
          sum by (instance) (rate(cassiopeia_request_duration_seconds_count{outcome!~"ok|refused"}[5m]))
            / sum by (instance) (rate(cassiopeia_request_duration_seconds_count[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail'

      - alert: CassiopeiaRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, verb, le)
            (rate(cassiopeia_request_duration_seconds_bucket{verb=~"read|write"}[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'one in a hundred {{ $labels.verb }}s of {{ $labels.instance }} takes {{ $value | humanizeDuration }}'

      - alert: CassiopeiaNodeBusy
        expr: max without (lane) (rate(cassiopeia_event_loop_active_seconds_total[5m])) > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has no time left'
          description: A node, or each of its lanes, uses one core for requests. Raise --cores, or add nodes.

      - alert: CassiopeiaWritesHeldBack
        expr: max without (lane) (rate(cassiopeia_write_throttled_seconds_total[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'the disk of {{ $labels.instance }} does not keep up with its writes'

      - alert: CassiopeiaDiskFull
        expr: max without (lane) (cassiopeia_disk_full) == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses values: its disk is full'
          description: >-
            Deletes are still taken and free space. Free space on the disk, or add a node with cassio members --add.

      - alert: CassiopeiaDiskFillsUp
        expr: predict_linear(cassiopeia_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'the disk of {{ $labels.instance }} will be full within a day'

      - alert: CassiopeiaDamagedBlocks
        expr: max without (lane) (cassiopeia_damaged_blocks) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has read damaged blocks: look at its disk'
          description: Other replicas answer for them, and the node is filled anew.

      - alert: CassiopeiaRebuildStalled
        expr: max by (node) (cassiopeia_problem_seconds{problem="rebuild-stalled"}) > 300
        labels: { severity: critical }
        annotations:
          summary: 'the rebuild of {{ $labels.node }} has stood still for {{ $value | humanizeDuration }}'
          description: Its damaged replicas count for no quorum. cassio status says what to do.

      - alert: CassiopeiaCompactionFailing
        expr: max by (node) (cassiopeia_problem_seconds{problem="compaction-failing"}) > 300
        labels: { severity: warning }
        annotations:
          summary: 'compaction on {{ $labels.node }} has failed for {{ $value | humanizeDuration }}'
          description: SSTables pile up, and requests get slower. cassio status has the error.

      - alert: CassiopeiaRepairBehind
        expr: max without (lane) (cassiopeia_repair_unverified_seconds) > 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'replicas led by {{ $labels.instance }} were not compared for a day'
          description: Deleted keys keep their space until then. Is a node down, or the load too high?

      # The series of the rule above is absent while this one is above 0.
      - alert: CassiopeiaRepairNeverFinished
        expr: max without (lane) (cassiopeia_repair_never_verified_partitions) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} have never been compared'
          description: Deleted keys keep their space until then. Is a node down, or the load too high?

      - alert: CassiopeiaSweepBehind
        expr: max by (node) (cassiopeia_problem_seconds{problem="sweep-behind"}) > 3600
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} is behind with freeing the space of deleted and expired rows'
          description: cassio status says whether a node is down, repair is off, or the load is too high.

      - alert: CassiopeiaIndexBuild
        expr: max by (node) (cassiopeia_problem_seconds{problem="index-build"}) > 300
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} cannot build an index'
          description: Its queries are slow or fail. cassio status names the index and the cause.

      - alert: CassiopeiaFilesBucket
        expr: max by (node) (cassiopeia_problem_seconds{problem="files"}) > 300
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} cannot read or move the files in their bucket'
          description: cassio status has the reason. Check the bucket, and the credentials and --files of that node.

      - alert: CassiopeiaBackupLate
        expr: max(cassiopeia_problem_seconds{problem="backup-late"}) > 0
        labels: { severity: warning }
        annotations:
          summary: 'backups have been late for {{ $value | humanizeDuration }}'
          description: >-
            cassio status names the repository. See whether cassio backup runs, and read its output. If backups were
            ended on purpose, type cassio backup ADDRESS --stop.

      - alert: CassiopeiaBackupIncomplete
        expr: max(cassiopeia_problem_seconds{problem="backup-incomplete"}) > 3600
        labels: { severity: warning }
        annotations:
          summary: 'backups have been incomplete for {{ $value | humanizeDuration }}'
          description: cassio status names the keyspaces and counts the files that the last backup lacks.

      - alert: CassiopeiaRestoreStalled
        expr: max(delta(cassiopeia_restore_done_ratio[15m])) == 0 and max(cassiopeia_restore_done_ratio)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'a restore makes no progress, and the data is incomplete'
          description: Repeat the interrupted command. To keep the data as it is, type cassio restore --cancel.

      - alert: CassiopeiaCertificate
        expr: max by (node) (cassiopeia_problem_seconds{problem="certificate"}) > 300
        labels: { severity: warning }
        annotations:
          summary: 'a certificate or CA of {{ $labels.node }} expires soon, or its TLS files cannot be loaded'
          description: cassio status shows the details. The node reads its files every minute.

      - alert: CassiopeiaCertificateExpires
        expr: min without (lane) (cassiopeia_tls_certificate_expiry_time_seconds) - time() < 3600
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'the certificate of {{ $labels.instance }} expires within an hour, or has expired'
          description: Clients that check it cannot connect then. Replace the files of --tls-cert and --tls-key.

      - alert: CassiopeiaRestartsOften
        expr: max without (lane) (changes(cassiopeia_start_time_seconds[1h])) > 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} was started {{ $value }} times in an hour'
