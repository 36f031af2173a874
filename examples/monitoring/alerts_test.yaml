# Ten healthy minutes, followed by ten minutes with a fault for each rule.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'starlings_peers{job="shop",node="b@h"}', values: 1x21}
      - {series: 'starlings_peers{job="shop",node="a@h"}', values: 1x10 0x10}
      - {series: 'starlings_blocked_seconds{job="shop",node="a@h"}', values: 0x10 60+60x10}
      - {series: 'starlings_mailbox_oldest_seconds{job="shop",node="a@h"}', values: 0.1x10 4x10}
      - {series: 'starlings_child_events_total{job="shop",node="a@h",kind="Restarted"}', values: 0+1x10 20+10x10}
      - {series: 'starlings_mailbox_overflows_total{job="shop",node="a@h"}', values: 7x10 8+1x10}
      - {series: 'starlings_tables_leaders{job="shop",node="a@h"}', values: 1x10 0x10}
      - {series: 'starlings_build_info{job="shop",instance="c:9911"}', values: 1x10 stale}
      - {series: 'up{job="shop",instance="c:9911"}', values: 1x10 0x10}
      - {series: 'up{job="another program"}', values: 0x21}
      - {series: 'starlings_tables_voters_down{job="shop",node="a@h"}', values: 0x10 1x10}
      - {series: 'starlings_tables_voters_missing{job="shop",node="b@h"}', values: 0x10 2x10}
    alert_rule_test:
      - {alertname: StarlingsNodeDown, eval_time: 10m}
      - alertname: StarlingsNodeDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "c:9911"}
            exp_annotations: {summary: "c:9911 is not responding: try `why` in the shell"}
      - {alertname: StarlingsNodeLacksPeers, eval_time: 10m}
      - alertname: StarlingsNodeLacksPeers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, node: a@h}
            exp_annotations: {summary: "a@h is not connected to all running nodes: try `why` in the shell"}
      - {alertname: StarlingsProgramBlocks, eval_time: 10m}
      - alertname: StarlingsProgramBlocks
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, node: a@h}
            exp_annotations: {summary: "Threads are blocked or overloaded on a@h: try `top` in the shell"}
      - {alertname: StarlingsActorFallsBehind, eval_time: 10m}
      - alertname: StarlingsActorFallsBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, node: a@h}
            exp_annotations: {summary: "An actor is falling behind its mailbox on a@h: try `top` in the shell"}
      - {alertname: StarlingsChildKeepsFailing, eval_time: 10m}
      - alertname: StarlingsChildKeepsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, node: a@h, kind: Restarted}
            exp_annotations: {summary: "Actors are failing repeatedly on a@h: try `events` in the shell"}
      - {alertname: StarlingsMessagesLost, eval_time: 10m}
      - alertname: StarlingsMessagesLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, node: a@h}
            exp_annotations: {summary: "a@h is refusing or dropping messages: see Problems on its observer page"}
      - {alertname: StarlingsTablesWithoutLeader, eval_time: 10m}
      - alertname: StarlingsTablesWithoutLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, node: a@h}
            exp_annotations: {summary: "The tables have no leader, so writes and locks fail on a@h: try `voters` in the shell"}
      - {alertname: StarlingsVoterDown, eval_time: 10m}
      - alertname: StarlingsVoterDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, node: a@h}
            exp_annotations: {summary: "a@h reports that a voter of the tables is down or missing: try `voters` in the shell"}
          - exp_labels: {severity: warning, job: shop, node: b@h}
            exp_annotations: {summary: "b@h reports that a voter of the tables is down or missing: try `voters` in the shell"}
  - interval: 1m
    input_series:
      - {series: 'starlings_store_up{job="shop", node="a@h"}', values: "1 0 1 1 0 0 0"}
    alert_rule_test:
      - {alertname: StarlingsDatabaseDown, eval_time: 3m}
      - alertname: StarlingsDatabaseDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, node: a@h}
            exp_annotations: {summary: "a@h cannot use its database, so saves and locks fail: try `report store` in the shell"}
  - interval: 1m
    input_series:
      - {series: 'starlings_actor_busy_seconds{node="a@h"}', values: 0x10 0+60x10}
      - {series: 'starlings_actors_failed_total{node="a@h",kind="Error"}', values: 0x10 0+100x10}
      - {series: 'starlings_messages_lost_total{node="a@h",kind="Discarded"}', values: 0x14 5000x6}
      - {series: 'starlings_messages_lost_total{node="a@h",kind="Unconfirmed"}', values: 0x14 40x6}
      - {series: 'starlings_calls_failed_total{node="a@h",kind="Timeout"}', values: 0x10 0+12x10}
      - {series: 'starlings_errors_recent{node="a@h",kind="TablesSplit"}', values: _x14 1x6}
      - {series: 'starlings_errors_active{node="a@h",kind="TablesSplit"}', values: _x14 1x6}
      - {series: 'starlings_process_resident_memory_bytes{node="a@h"}', values: 500x10 900x10}
      - {series: 'starlings_process_memory_limit_bytes{node="a@h"}', values: 1000x21}
      - {series: 'starlings_jobs_dead{node="a@h",queue="mail"}', values: 3x14 4x6}
      - {series: 'starlings_reports_failed{node="a@h"}', values: 0x10 1x10}
    alert_rule_test:
      - {alertname: StarlingsJobsPileUp, eval_time: 10m}
      - alertname: StarlingsJobsPileUp
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations: {summary: "Jobs of the queue mail are overdue or have died: see Jobs on the observer page"}
      - {alertname: StarlingsMetricsMissing, eval_time: 10m}
      - alertname: StarlingsMetricsMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h}
            exp_annotations: {summary: "a@h cannot collect all its metrics, so other alerts may not fire"}
      - {alertname: StarlingsActorStuck, eval_time: 10m}
      - alertname: StarlingsActorStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h}
            exp_annotations: {summary: "An actor has been in one handler for minutes on a@h: try `top` in the shell"}
      - {alertname: StarlingsChildKeepsFailing, eval_time: 10m}
      - alertname: StarlingsChildKeepsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h, kind: Error}
            exp_annotations: {summary: "Actors are failing repeatedly on a@h: try `events` in the shell"}
      - {alertname: StarlingsAcceptedMessagesLost, eval_time: 10m}
      - alertname: StarlingsAcceptedMessagesLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h, kind: Discarded}
            exp_annotations: {summary: "a@h has lost accepted messages (Discarded): try `report problems` in the shell"}
      - {alertname: StarlingsCastsUnconfirmed, eval_time: 10m}
      - alertname: StarlingsCastsUnconfirmed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: info, node: a@h, kind: Unconfirmed}
            exp_annotations: {summary: "a@h may have lost casts that were in flight when a session ended: try `report problems` in the shell"}
      - {alertname: StarlingsCallsFail, eval_time: 10m}
      - alertname: StarlingsCallsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h}
            exp_annotations: {summary: "Calls keep failing on a@h: try `report problems` in the shell"}
      - {alertname: StarlingsError, eval_time: 10m}
      - alertname: StarlingsError
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h, kind: TablesSplit}
            exp_annotations: {summary: "a@h has reported the error TablesSplit: try `report problems` in the shell"}
      - {alertname: StarlingsErrorPersists, eval_time: 10m}
      - alertname: StarlingsErrorPersists
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, node: a@h, kind: TablesSplit}
            exp_annotations: {summary: "The error TablesSplit persists on a@h: try `report problems` in the shell"}
      - {alertname: StarlingsMemoryNearLimit, eval_time: 10m}
      - alertname: StarlingsMemoryNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h}
            exp_annotations: {summary: "a@h is near its container's memory limit: see Memory on its observer page"}
  # The tables of one node and the Redis of another fill up. A third node's Redis has no limit.
  - interval: 1m
    input_series:
      - {series: 'starlings_idempotency_keys_bytes{node="a@h"}', values: 0+10x10}
      - {series: 'starlings_idempotency_keys_limit_bytes{node="a@h"}', values: 100x10}
      - {series: 'starlings_store_measurement{node="b@h",name="used_memory_bytes"}', values: 0+10x10}
      - {series: 'starlings_store_measurement{node="b@h",name="max_memory_bytes"}', values: 100x10}
      - {series: 'starlings_store_measurement{node="c@h",name="used_memory_bytes"}', values: 0+10x10}
      - {series: 'starlings_store_measurement{node="c@h",name="max_memory_bytes"}', values: 0x10}
    alert_rule_test:
      - {alertname: StarlingsIdempotencyKeysNearLimit, eval_time: 7m}
      - alertname: StarlingsIdempotencyKeysNearLimit
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h}
            exp_annotations: {summary: "Idempotency keys are filling the tables on a@h: free some with `durable forget-keys` in the shell, and then lower `idempotency_secs`"}
      - {alertname: StarlingsRedisNearLimit, eval_time: 7m}
      - alertname: StarlingsRedisNearLimit
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, node: b@h}
            exp_annotations: {summary: "The Redis of b@h is near its `maxmemory`: see `durable list` and `durable forget-keys` in the shell"}
  # A child with a long backoff crashes once a minute.
  - interval: 1m
    input_series:
      - {series: 'starlings_errors_total{node="a@h",kind="ChildKeepsFailing"}', values: 1+1x10}
    alert_rule_test:
      - alertname: StarlingsChildKeepsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, node: a@h, kind: ChildKeepsFailing}
            exp_annotations: {summary: "Actors are failing repeatedly on a@h: try `events` in the shell"}
  # One job scrapes the pods of two healthy clusters, and an unrelated pod that is down.
  - interval: 1m
    input_series:
      - {series: 'starlings_peers{job="pods",namespace="shop",app="shop",node="a@h"}', values: 1x10}
      - {series: 'starlings_peers{job="pods",namespace="shop",app="shop",node="b@h"}', values: 1x10}
      - {series: 'starlings_peers{job="pods",namespace="staging",app="shop",node="c@h"}', values: 0x10}
      - {series: 'starlings_peers{job="pods",namespace="shop",app="mail",node="d@h"}', values: 0x10}
      - {series: 'starlings_build_info{job="pods",instance="a:9911"}', values: 1x10}
      - {series: 'up{job="pods",instance="a:9911"}', values: 1x10}
      - {series: 'up{job="pods",instance="neighbour:80"}', values: 0x10}
    alert_rule_test:
      - {alertname: StarlingsNodeDown, eval_time: 10m}
      - {alertname: StarlingsNodeLacksPeers, eval_time: 10m}
