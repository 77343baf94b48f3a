# Alert rules for Prometheus: `rule_files: [corelog-alerts.yml]`. Thresholds are starting points: adjust them.
# Scrape the admin listener of each broker (corelog.admin.listener), for example every 15 s:
#   scrape_configs:
#     - job_name: corelog
#       static_configs: [{targets: ["broker1:9644"]}]
# Each runbook_url is a page of the manual. To make them links, put the address of your copy of the repository before them:
#   sed -i 's|_url: docs|_url: https://git.example.com/corelog/blob/main/docs|' corelog-alerts.yml
groups:
  - name: corelog
    rules:
      - alert: BrokerNotServing
        expr: corelog_serving == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not served clients for 5 minutes (starting, recovering, stopping, fenced or cut off)"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-node-does-not-start
      - alert: BrokerGone
        expr: absent(corelog_info) or up{job="corelog"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: check the broker and its admin listener"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-lost-node
      - alert: CoreSilent
        expr: corelog_core_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "core {{ $labels.core }} of {{ $labels.instance }} does not respond to scrapes"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: LogDirFailed
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} failed; their partitions are offline"
          runbook_url: docs/recover/DISKS.md#a-failed-disk
      - alert: LogDirFull
        expr: corelog_log_dir_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.logDirectory }} of {{ $labels.instance }} is full: produce requests to it are refused"
          runbook_url: docs/recover/DISKS.md#a-full-disk
      - alert: LogDirStalled
        expr: corelog_log_dir_stalled == 1
        labels: {severity: critical}
        annotations:
          summary: "writes to {{ $labels.logDirectory }} of {{ $labels.instance }} hang"
          runbook_url: docs/recover/UNHEALTHY_REPLICAS.md
      - alert: UnhealthyReplicas
        expr: corelog_unhealthy_replicas > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} are {{ $labels.fault }}; /health names them"
          runbook_url: docs/recover/UNHEALTHY_REPLICAS.md
      - alert: RecordsOnlyInStrayLogs
        expr: corelog_stray_logs_with_missing_records > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has set aside records that their partitions lack; run corelog stray-logs"
          runbook_url: docs/recover/STRAY_LOGS.md#restoring-or-dropping-one
      - alert: LogNeedsAttention
        expr: corelog_log_warnings{kind=~"may_differ|records_lost|repair"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has logs with the warning {{ $labels.kind }}; /health names them"
          runbook_url: docs/reference/HEALTH.md#warnings-about-logs
      - alert: LogDirFillsUp
        expr: corelog_log_dir_free_bytes / corelog_log_dir_total_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.logDirectory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} free space left"
          runbook_url: docs/recover/DISKS.md#a-full-disk
      - alert: RetentionHeldUp
        expr: corelog_log_future_record_timestamp_seconds > time()
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} of {{ $labels.instance }} has a record with a future timestamp that blocks deletion by retention.ms: check the producers' clocks"
          runbook_url: docs/build/RETENTION.md#retention
      - alert: PartitionsOffline
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0 or kafka_server_replicamanager_offlinereplicacount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline"
          runbook_url: docs/recover/TROUBLESHOOTING.md#partitions-are-offline
      - alert: UnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse acks=all: too few in-sync replicas"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-lost-node
      - alert: ProduceSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(kafka_network_requestmetrics_totaltime_seconds_bucket{request="Produce"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 produce latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: ReactorStalls
        expr: sum by (instance, task) (rate(corelog_reactor_stalls_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "task {{ $labels.task }} stalls the event loops of {{ $labels.instance }} {{ $value }} times a second"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: DirtyPagesNearTheirLimit
        expr: corelog_machine_dirty_bytes > 0.8 * corelog_machine_dirty_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: dirty pages are near their limit because the disk is too slow; writes will soon block"
          runbook_url: docs/deploy/TUNING.md#dirty-pages
      - alert: DescriptorsRunOut
        expr: process_open_fds > 0.9 * process_max_fds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value }} file descriptors: raise LimitNOFILE"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: LogLinesDropped
        expr: increase(corelog_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped {{ $value | humanize }} log lines: its log output is blocked or failing"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: AuditLinesLost
        expr: increase(corelog_audit_lines_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lost {{ $value | humanize }} audit lines: see its log"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
      - alert: ConnectionsRefused
        expr: rate(corelog_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections: max.connections or max.connections.per.ip is reached"
          runbook_url: docs/recover/TROUBLESHOOTING.md#clients-cannot-connect
      - alert: Uncleanable
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} logs of {{ $labels.instance }} are not compacted until its next start: see its log"
          runbook_url: docs/build/RETENTION.md#compaction
      - alert: GroupFallsBehind
        expr: deriv(kafka_consumergroup_lag_sum[15m]) > 0 and kafka_consumergroup_lag_sum > 10000
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the lag of group {{ $labels.consumergroup }} keeps growing"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-stuck-consumer
      - alert: MetricsLackNames
        expr: corelog_metrics_names_hidden == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has ACLs and is scraped without a token, so no alert sees a group's lag"
          runbook_url: docs/operate/MONITORING.md#names-on-a-node-with-acls
      - alert: CertificateExpiresSoon
        expr: corelog_tls_certificate_expiry_timestamp_seconds{store="keystore"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate {{ $labels.subject }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/secure/TLS.md#renewal
      - alert: CertificateRenewalRefused
        expr: increase(corelog_tls_reload_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused a changed key store or trust store: see its log"
          runbook_url: docs/secure/TLS.md#renewal
      - alert: ClientStateFillsUp
        expr: corelog_state_used_bytes > 0.75 * corelog_state_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is short of memory for {{ $labels.kind }}: delete unused ones, or raise corelog.state.max.bytes"
          runbook_url: docs/recover/TROUBLESHOOTING.md#disk-memory-and-speed
  # For members of a cluster. The rules assume one Prometheus job per cluster.
  - name: corelog-cluster
    rules:
      - alert: BrokerCutOff
        expr: corelog_member_cut_off == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach an active controller"
          runbook_url: docs/recover/TROUBLESHOOTING.md#no-controller
      - alert: BrokersFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced: start them, or reassign their replicas and unregister them"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-lost-node
      - alert: NoQuorumLeader
        expr: kafka_server_raft_metrics_current_leader < 0 and kafka_server_raft_metrics_current_epoch >= 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Controller {{ $labels.instance }} has no leader: a majority of the voters must be running and reachable"
          runbook_url: docs/recover/TROUBLESHOOTING.md#no-controller
      - alert: VoterNotReady
        expr: corelog_quorum_disk_full + corelog_quorum_recovering > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Controller {{ $labels.instance }} has a full disk, or has not caught up since its disk was replaced"
          runbook_url: docs/recover/TROUBLESHOOTING.md#no-controller
      - alert: MetadataStale
        expr: kafka_server_broker_metadata_metrics_last_applied_record_lag_ms > 60000
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has applied no recent metadata record, or its clock is wrong"
          runbook_url: docs/recover/TROUBLESHOOTING.md#no-controller
      - alert: UnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} have a replica out of sync"
          runbook_url: docs/recover/TROUBLESHOOTING.md#replicas-fall-behind
      - alert: IsrFlaps
        expr: rate(kafka_server_replicamanager_isrshrinks_total[5m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "followers of {{ $labels.instance }} keep dropping out of the ISR"
          runbook_url: docs/recover/TROUBLESHOOTING.md#replicas-fall-behind
      - alert: UncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} was elected from outside the ISR: acknowledged records may be lost"
          runbook_url: docs/recover/STRAY_LOGS.md#restoring-or-dropping-one
      - alert: LeaderUnreachable
        expr: rate(corelog_replica_fetch_failures_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot fetch from a leader: its log names the address"
          runbook_url: docs/recover/TROUBLESHOOTING.md#replicas-fall-behind
      - alert: FollowerFallsBehind
        expr: deriv(kafka_server_replicafetchermanager_maxlag[10m]) > 0 and kafka_server_replicafetchermanager_maxlag > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} replicates more slowly than producers write: check the throttle"
          runbook_url: docs/recover/TROUBLESHOOTING.md#replicas-fall-behind
      - alert: LeadersImbalanced
        expr: max by (job) (kafka_controller_kafkacontroller_preferredreplicaimbalancecount) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are not led by their preferred replica: run corelog leader-election --election-type preferred --all-topic-partitions"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      # For the rules below, /health of any node and corelog doctor name the nodes and the full commands.
      - alert: OtherCluster
        expr: corelog_cluster_warning{problem="other_cluster"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Controller {{ $labels.instance }} finds another cluster at the addresses of its own: were several nodes formatted with --standalone? See its /health"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: VoterNotFetching
        expr: max by (job) (corelog_cluster_warning{problem="voter_not_fetching"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a voter of the metadata quorum does not fetch: start it, or run corelog metadata-quorum remove-controller"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-lost-node
      - alert: VoterDiskReplaced
        expr: max by (job) (corelog_cluster_warning{problem="voter_disk_replaced"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a controller has a new disk and no longer votes: run corelog metadata-quorum remove-controller, then add-controller"
          runbook_url: docs/operate/CONTROLLERS.md#replace-a-voter-or-its-disk
      - alert: ControllerNotVoter
        expr: max by (job) (corelog_cluster_warning{problem="controller_not_voter"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "a controller is not a voter: run corelog metadata-quorum add-controller on it"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: TooFewVoters
        expr: max by (job) (corelog_cluster_warning{problem="too_few_voters"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the metadata quorum has fewer than three voters and survives no failure: add controllers with corelog metadata-quorum add-controller"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: SchemaValidationAtRisk
        expr: max by (job) (corelog_cluster_warning{problem="schema_validation_at_risk"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "topics have schema validation, which the cluster's Apache Kafka nodes ignore and drop: /health names them"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: InternalTopicReplicas
        expr: max by (job) (corelog_cluster_warning{problem="internal_topic_replicas"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "internal topics have, or would be created with, too few replicas: run corelog doctor for the keys or the reassignment"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: PreferredLeadersUneven
        expr: max by (job) (corelog_cluster_warning{problem="preferred_leaders_uneven"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "some brokers lead far more partitions than others: run corelog balancer run"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-cluster-has-a-warning
      - alert: BalancerHeldUp
        expr: max by (job) (corelog_balancer_obstacles) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "replicas should move and cannot: run corelog balancer status for the reason"
          runbook_url: docs/operate/BALANCING.md
  - name: corelog-services
    rules:
      - alert: TieredStorageFailing
        expr: corelog_remote_storage_failing == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "tiered storage fails, so local segments are kept and the disks fill: /health names the error"
          runbook_url: docs/recover/TROUBLESHOOTING.md#tiered-storage
      - alert: ServiceFailed
        expr: corelog_service_failed{service!="tiered_storage"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the service {{ $labels.service }} of {{ $labels.instance }} has failed: /health has the reason"
          runbook_url: docs/recover/TROUBLESHOOTING.md#a-failed-service
      - alert: TieredUploadsBehind
        expr: kafka_server_brokertopicmetrics_remotecopylagsegments{topic=""} > 10
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "segments wait for their upload: check the object store, the copy quota and open transactions"
          runbook_url: docs/recover/TROUBLESHOOTING.md#tiered-storage
      - alert: TieredRecordsOverdue
        expr: corelog_remote_storage_copy_overdue_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "records older than segment.ms are not in the object store, so a restore would lose them: see /health"
          runbook_url: docs/recover/TROUBLESHOOTING.md#tiered-storage
      - alert: TieredStoreNotOwned
        expr: corelog_remote_storage_read_only == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not own the object store and uploads nothing"
          runbook_url: docs/recover/TIERED_DISASTERS.md
      - alert: RegistryErrors
        expr: rate(corelog_registry_responses_total{status="5xx"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers schema requests with server errors"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-schema-registry
      - alert: RegistryFillsUp
        expr: corelog_registry_used_bytes > 0.8 * corelog_registry_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse new schemas"
          runbook_url: docs/recover/TROUBLESHOOTING.md#the-schema-registry
      - alert: MqttSessionsFillUp
        expr: corelog_mqtt_sessions_used_bytes > 0.7 * corelog_mqtt_sessions_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse new MQTT sessions"
          runbook_url: docs/recover/TROUBLESHOOTING.md#mqtt
      - alert: MqttRetainedFillsUp
        expr: corelog_mqtt_retained_used_bytes > 0.7 * corelog_mqtt_retained_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse new retained messages"
          runbook_url: docs/recover/TROUBLESHOOTING.md#mqtt
      - alert: MqttMessagesDropped
        expr: increase(corelog_mqtt_dropped_messages_total{reason=~"retention|publish_refused"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped MQTT messages: {{ $labels.reason }}"
          runbook_url: docs/recover/TROUBLESHOOTING.md#mqtt
      - alert: MetricsLeftOut
        expr: >-
          max by (job, instance) (corelog_metrics_topics_summed > 0 or corelog_metrics_users_summed > 0
          or corelog_metrics_partitions_left_out > 0 or corelog_metrics_groups_left_out > 0 or corelog_metrics_group_offsets_left_out > 0)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more topics, partitions, groups or users than series, so the quietest have none"
          runbook_url: docs/reference/HEALTH.md#metrics
