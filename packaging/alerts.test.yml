# For `promtool test rules`. All is well for ten minutes, and then each rule's fault begins.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="bocage"}', values: 1x10 0x200 }
      - { series: 'bocage_ready', values: 1x10 0x200 }
      - { series: 'bocage_apps_down', values: 0x10 5x200 }
      - { series: 'bocage_http_requests_total{class="2xx"}', values: 0+100x210 }
      - { series: 'bocage_http_requests_total{class="5xx"}', values: 0x10 0+10x200 }
      - { series: 'bocage_mail_failing', values: 0x10 1x200 }
      - { series: 'bocage_raft_leaderless_cells', values: 0x10 1x200 }
      - { series: 'bocage_raft_under_replicated_cells', values: 0x10 1x200 }
      - { series: 'bocage_raft_replicas_quarantined_total', values: 0x190 1x20 }
      - { series: 'bocage_disk_size_bytes', values: 100x210 }
      - { series: 'bocage_disk_free_bytes', values: 11x10 9x200 }
      - { series: 'bocage_runner_disk_size_bytes', values: 100x210 }
      - { series: 'bocage_runner_disk_free_bytes', values: 11x10 9x200 }
      - { series: 'bocage_offer_memory_bytes{state="reserved"}', values: 8x210 }
      - { series: 'bocage_offer_memory_bytes{state="offered"}', values: 8x10 4x200 }
      - { series: 'bocage_draining', values: 0x10 1x200 }
      - { series: 'bocage_paused', values: 0x10 1x200 }
      - { series: 'bocage_disk_sync_duration_seconds_bucket{le="0.1"}', values: 0+100x10 1000x200 }
      - { series: 'bocage_disk_sync_duration_seconds_bucket{le="1"}', values: 0+100x210 }
      - { series: 'bocage_disk_sync_duration_seconds_bucket{le="+Inf"}', values: 0+100x210 }
      - { series: 'bocage_instances{state="failed"}', values: 0x10 1x200 }
      - { series: 'bocage_apps_evicting', values: 0x10 1x200 }
      - { series: 'bocage_runner_down', values: 0x10 1x200 }
      - { series: 'bocage_task_failures_total', values: 0x195 1x15 }
      - { series: 'bocage_volume_replicas_behind', values: 0x10 1x200 }
      - { series: 'bocage_certificate_expiry_timestamp_seconds', values: 900000x10 800000x200 }
      - { series: 'bocage_node_certificate_expiry_timestamp_seconds', values: 2700000x10 2500000x200 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 10m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 200m
        exp_samples:
          - { labels: '{alertname="BocageNodeDown"}', value: 1 }
          - { labels: '{alertname="BocageNotReady"}', value: 1 }
          - { labels: '{alertname="BocageAppsDown"}', value: 1 }
          - { labels: '{alertname="BocageHttpErrors"}', value: 1 }
          - { labels: '{alertname="BocageMailFailing"}', value: 1 }
          - { labels: '{alertname="BocageNoLeader"}', value: 1 }
          - { labels: '{alertname="BocageUnderReplicated"}', value: 1 }
          - { labels: '{alertname="BocageReplicaQuarantined"}', value: 1 }
          - { labels: '{alertname="BocageDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="BocageRunnerDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="BocageOfferBelowUse"}', value: 1 }
          - { labels: '{alertname="BocageDrainForgotten"}', value: 1 }
          - { labels: '{alertname="BocagePauseStuck"}', value: 1 }
          - { labels: '{alertname="BocageDiskSlow"}', value: 1 }
          - { labels: '{alertname="BocageInstancesFailing"}', value: 1 }
          - { labels: '{alertname="BocageEvictionStuck"}', value: 1 }
          - { labels: '{alertname="BocageRunnerDown"}', value: 1 }
          - { labels: '{alertname="BocageTaskFailing"}', value: 1 }
          - { labels: '{alertname="BocageVolumeBehind"}', value: 1 }
          - { labels: '{alertname="BocageTlsCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="BocageNodeCertificateExpiring"}', value: 1 }
  # A node without a runner, and one that pauses for a reboot, raise nothing.
  - interval: 1m
    input_series:
      - { series: 'bocage_runner_disk_size_bytes', values: 0x60 }
      - { series: 'bocage_runner_disk_free_bytes', values: 0x60 }
      - { series: 'bocage_paused', values: 0x10 1x50 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 60m, exp_samples: [] }
