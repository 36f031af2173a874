# Alert rules for Prometheus. `promtool test rules alerts_test.yaml` shows when each fires.
groups:
  - name: starlings
    rules:
      - alert: StarlingsNodeDown
        # A node that is dead or frozen does not answer the scrape.
        expr: up == 0 and on(job) count by (job) (last_over_time(starlings_build_info[1d]))
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is not responding: try `why` in the shell"}
      - alert: StarlingsNodeLacksPeers
        # For a full mesh, with one job for each cluster.
        expr: starlings_peers < on(job) group_left count by (job) (starlings_peers) - 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.node }} is not connected to all running nodes: try `why` in the shell"}
      - alert: StarlingsProgramBlocks
        expr: starlings_blocked_seconds > 5 or increase(starlings_lag_seconds_sum[5m]) > 30
        labels: {severity: critical}
        annotations: {summary: "Threads are blocked or overloaded on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsActorFallsBehind
        # Calls time out after 5 s.
        expr: starlings_mailbox_oldest_seconds > 3
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "An actor is falling behind its mailbox on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsChildKeepsFailing
        expr: increase(starlings_child_events_total{kind=~"Restarted|NotStarted"}[5m]) > 10 or increase(starlings_actors_failed_total{kind="Panic"}[5m]) > 10 or increase(starlings_child_events_total{kind="GaveUp"}[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Actors are failing repeatedly on {{ $labels.node }}: try `events` in the shell"}
      - alert: StarlingsMessagesLost
        expr: rate(starlings_mailbox_overflows_total[2m]) > 0 or rate(starlings_messages_refused_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} is refusing or dropping messages: see Losses on its observer page"}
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
      - alert: StarlingsVoterDown
        # After `reform`, the lost voters are no longer members, so they count as missing instead of down.
        expr: starlings_tables_voters_down > 0 or starlings_tables_voters_missing > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} reports that a voter of the tables is down or missing: try `voters` in the shell"}
