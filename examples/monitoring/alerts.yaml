# Alert rules for Prometheus. `promtool test rules alerts_test.yaml` shows when each fires.
groups:
  - name: starlings
    rules:
      - alert: StarlingsNodeDown
        # The port of a node that is dead or stands still does not answer.
        expr: up == 0 and on(job) count by (job) (last_over_time(starlings_build_info[1h]))
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} does not answer: try `why` in the shell"}
      - alert: StarlingsNodeLacksPeers
        # For a full mesh, with one job for each cluster.
        expr: starlings_peers < on(job) group_left count by (job) (starlings_peers) - 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.node }} is not connected with all nodes that run: try `why` in the shell"}
      - alert: StarlingsProgramBlocks
        expr: starlings_blocked_seconds > 5 or increase(starlings_lag_seconds_sum[5m]) > 30
        labels: {severity: critical}
        annotations: {summary: "Work waits for the threads of {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsActorFallsBehind
        # Calls time out after 5 s.
        expr: starlings_mailbox_oldest_seconds > 3
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Messages wait in a mailbox on {{ $labels.node }}: try `top` in the shell"}
      - alert: StarlingsChildKeepsFailing
        expr: increase(starlings_child_events_total{kind=~"Restarted|NotStarted"}[5m]) > 10 or increase(starlings_actors_failed_total{kind="Panic"}[5m]) > 10 or increase(starlings_child_events_total{kind="GaveUp"}[5m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Actors fail again and again on {{ $labels.node }}: try `events` in the shell"}
      - alert: StarlingsMessagesLost
        expr: rate(starlings_mailbox_overflows_total[2m]) > 0 or rate(starlings_messages_refused_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} refuses or drops messages: see Losses on its page"}
      - alert: StarlingsTablesWithoutLeader
        expr: starlings_tables_leaders == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No write or lock goes through on {{ $labels.node }}: try `voters` in the shell"}
      - alert: StarlingsVoterDown
        expr: starlings_tables_voters_down > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} misses a voter of the tables: try `voters` in the shell"}
