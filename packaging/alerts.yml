# Example Prometheus alerts, for a scrape job named "bocage". See docs/operators/monitoring.md.
groups:
  - name: bocage
    rules:
      - alert: BocageNodeDown
        expr: up{job="bocage"} == 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "The node does not answer. Run systemctl status bocage." }
      - alert: BocageNotReady
        expr: bocage_ready == 0
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "The node cannot serve. /readyz gives the reason." }
      - alert: BocageAppsDown
        expr: bocage_apps_down > 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "An app on this node is down for lack of nodes or room. Run bocage doctor." }
      - alert: BocageHttpErrors
        expr: >
          sum without (class) (rate(bocage_http_requests_total{class="5xx"}[5m]))
          / sum without (class) (rate(bocage_http_requests_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "Over 5% of requests fail." }
      - alert: BocageMailFailing
        expr: bocage_mail_failing > 0
        for: 30m
        labels: { severity: warning }
        annotations: { summary: "Mail to customers is failing. bocage doctor shows the relay's error." }
      - alert: BocageNoLeader
        expr: bocage_raft_leaderless_cells > 0
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "An app has no Raft leader. Check the peers with bocage doctor." }
      - alert: BocageUnderReplicated
        expr: bocage_raft_under_replicated_cells > 0
        for: 30m
        labels: { severity: warning }
        annotations: { summary: "An app lacks a voter. The mesh may need more capacity or operators." }
      - alert: BocageReplicaQuarantined
        expr: increase(bocage_raft_replicas_quarantined_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "A replica was damaged. Check the disk and the log." }
      - alert: BocageDiskNearlyFull
        expr: bocage_disk_free_bytes / bocage_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: critical }
        annotations: { summary: "Under 10% of the disk is free. The node exits when it is full." }
      - alert: BocageRunnerDiskNearlyFull
        expr: bocage_runner_disk_free_bytes / bocage_runner_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: critical }
        annotations: { summary: "Under 10% of the runner's disk is free. Volumes refuse writes when it is full." }
      - alert: BocageOfferBelowUse
        expr: >
          bocage_offer_memory_bytes{state="reserved"} > ignoring (state) bocage_offer_memory_bytes{state="offered"}
          or bocage_offer_disk_bytes{state="reserved"} > ignoring (state) bocage_offer_disk_bytes{state="offered"}
        for: 30m
        labels: { severity: warning }
        annotations: { summary: "Apps reserve more than the node offers. Run bocage offer set." }
      - alert: BocageDrainForgotten
        expr: bocage_draining == 1
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "The node is still draining. Run bocage node drain --undo." }
      - alert: BocagePauseStuck
        expr: bocage_paused == 1
        for: 3h
        labels: { severity: warning }
        annotations: { summary: "The node's pause does not end. Run bocage node pause --check." }
      - alert: BocageDiskSlow
        expr: histogram_quantile(0.99, rate(bocage_disk_sync_duration_seconds_bucket[5m])) > 0.5
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "Slow fsyncs delay writes." }
      - alert: BocageInstancesFailing
        expr: bocage_instances{state="failed"} > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "An instance cannot start. Run bocage node apps." }
      - alert: BocageEvictionStuck
        expr: bocage_apps_evicting > 0
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "No other node has taken over an evicted app." }
      - alert: BocageRunnerDown
        expr: bocage_runner_down == 1
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "Containers cannot run. Run systemctl status bocage-runner." }
      - alert: BocageTaskFailing
        expr: increase(bocage_task_failures_total[15m]) > 0
        labels: { severity: warning }
        annotations: { summary: "A background task has panicked and restarted. Run bocage doctor." }
      - alert: BocageVolumeBehind
        expr: bocage_volume_replicas_behind > 0
        for: 30m
        labels: { severity: warning }
        annotations: { summary: "A volume replica does not catch up. Run bocage doctor." }
      - alert: BocageTlsCertificateExpiring
        expr: bocage_certificate_expiry_timestamp_seconds - time() < 10 * 86400
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "A TLS certificate expires within 10 days. Check the log for failed orders." }
      - alert: BocageNodeCertificateExpiring
        expr: bocage_node_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "The node's certificate expires within 30 days. Run bocage node renew." }
