# Alert rules for Prometheus. `promtool test rules alerts_test.yaml` shows when each fires.
# The rules and the dashboard's queries are tested against a real Prometheus, but the dashboard is not tested in Grafana.
# One job may scrape several clusters and other programs, if the clusters differ in the label `namespace` or `app`.
# No rule covers these conditions, of which the shell's `holdings` shows the last two:
# - a node that disappears from service discovery;
# - a peer that stays behind for a minute, although lost updates are resent within 30 s;
# - names, group members or cache entries that reach half of their limit, at which new ones are rejected.
groups:
  - name: starlings
    rules:
      - alert: StarlingsNodeDown
        # A node that is dead or frozen does not answer the scrape. Other programs may share its job.
        expr: up == 0 and on(job, instance) last_over_time(starlings_build_info[1d])
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is not responding: try `why` in the shell"}
      - alert: StarlingsNodeLacksPeers
        # For a full mesh. The nodes of one cluster must agree in these labels, and different clusters must not.
        expr: >-
          starlings_peers < on(job, namespace, kubernetes_namespace, app, app_kubernetes_io_name) group_left
          count by (job, namespace, kubernetes_namespace, app, app_kubernetes_io_name) (starlings_peers) - 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.node }} is not connected to all running nodes: try `why` in the shell"}
      - alert: StarlingsProgramBlocks
        expr: starlings_blocked_seconds > 5 or increase(starlings_lag_seconds_sum[5m]) > 30
        labels: {severity: critical}
        annotations: {summary: "Threads are blocked or overloaded on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsActorFallsBehind
        # Calls time out after 5 s, so in a call cycle the age keeps rising to 5 s and falling back.
        expr: max_over_time(starlings_mailbox_oldest_seconds[2m]) > 3
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "An actor is falling behind its mailbox on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsActorStuck
        expr: starlings_actor_busy_seconds > 120
        labels: {severity: warning}
        annotations: {summary: "An actor has been in one handler for minutes on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsChildKeepsFailing
        expr: increase(starlings_child_events_total{kind=~"Restarted|NotStarted"}[5m]) > 10 or increase(starlings_actors_failed_total{kind=~"Panic|Error"}[5m]) > 10 or increase(starlings_child_events_total{kind="GaveUp"}[5m]) > 0 or increase(starlings_errors_total{kind=~"ChildKeepsFailing|ChildPending|ChildrenFailOnNode|CrashLoop"}[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Actors are failing repeatedly on {{ $labels.node }}: try `events` in the shell"}
      - alert: StarlingsMessagesLost
        expr: rate(starlings_mailbox_overflows_total[2m]) > 0 or rate(starlings_messages_refused_total[2m]) > 0 or rate(starlings_messages_lost_total{kind="SendQueueFull"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} is refusing or dropping messages: see Problems on its observer page"}
      - alert: StarlingsAcceptedMessagesLost
        # The sender of such a cast is not told, so a single loss is worth an alert.
        expr: increase(starlings_messages_lost_total{kind!~"MailboxFull|SendQueueFull|Dropped|GivenUp|Unconfirmed"}[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} has lost accepted messages ({{ $labels.kind }}): try `report problems` in the shell"}
      - alert: StarlingsCastsUnconfirmed
        expr: increase(starlings_messages_lost_total{kind="Unconfirmed"}[10m]) > 0
        labels: {severity: info}
        annotations: {summary: "{{ $labels.node }} may have lost casts that were in flight when a session ended: try `report problems` in the shell"}
      - alert: StarlingsCallsFail
        expr: sum without (kind) (rate(starlings_calls_failed_total[2m])) > 0 or rate(starlings_calls_given_up_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Calls keep failing on {{ $labels.node }}: try `report problems` in the shell"}
      - alert: StarlingsError
        expr: starlings_errors_recent > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} has reported the error {{ $labels.kind }}: try `report problems` in the shell"}
      - alert: StarlingsErrorPersists
        # A session on a detour works, so the warning above is enough for it.
        expr: starlings_errors_active{kind!="LongDetour"} > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The error {{ $labels.kind }} persists on {{ $labels.node }}: try `report problems` in the shell"}
      - alert: StarlingsMemoryNearLimit
        expr: starlings_process_resident_memory_bytes > 0.85 * starlings_process_memory_limit_bytes
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} is near its container's memory limit: see Memory on its observer page"}
      - alert: StarlingsTablesWithoutLeader
        expr: starlings_tables_leaders == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The tables have no leader, so writes and locks fail on {{ $labels.node }}: try `voters` in the shell"}
      - alert: StarlingsDatabaseDown
        expr: starlings_store_up == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.node }} cannot use its database, so saves and locks fail: try `report store` in the shell"}
      - alert: StarlingsIdempotencyKeysNearLimit
        # At the limit, all durable actors refuse calls with new keys.
        expr: starlings_idempotency_keys_bytes >= 0.75 * starlings_idempotency_keys_limit_bytes
        labels: {severity: warning}
        annotations: {summary: "Idempotency keys are filling the tables on {{ $labels.node }}: free some with `durable forget-keys` in the shell, and then lower `idempotency_secs`"}
      - alert: StarlingsRedisNearLimit
        # The limit is 0 if Redis has no `maxmemory`.
        expr: >-
          starlings_store_measurement{name="used_memory_bytes"} >= ignoring(name)
          0.75 * (starlings_store_measurement{name="max_memory_bytes"} > 0)
        labels: {severity: warning}
        annotations: {summary: "The Redis of {{ $labels.node }} is near its `maxmemory`: see `durable list` and `durable forget-keys` in the shell"}
      - alert: StarlingsVoterDown
        # After `reform`, the lost voters are no longer members, so they count as missing instead of down.
        expr: starlings_tables_voters_down > 0 or starlings_tables_voters_missing > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} reports that a voter of the tables is down or missing: try `voters` in the shell"}
      - alert: StarlingsJobsPileUp
        # Every node that runs a queue reports the same jobs.
        expr: max without (node, instance, pod) (starlings_jobs_lag_seconds > 600 or delta(starlings_jobs_dead[10m]) > 0)
        labels: {severity: warning}
        annotations: {summary: "Jobs of the queue {{ $labels.queue }} are overdue or have died: see Jobs on the observer page"}
      - alert: StarlingsMetricsMissing
        expr: starlings_reports_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} cannot collect all its metrics, so other alerts may not fire"}
