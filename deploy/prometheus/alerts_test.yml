# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
  - name: a standby repeats no alert of its source until it is promoted
    interval: 1m
    input_series:
      - {series: 'teralog_group_standby{job="teralog",cluster="east",instance="b1",group="g"}', values: 0x40}
      - {series: 'teralog_group_standby{job="teralog",cluster="west",instance="b1",group="g"}', values: 1x20 0x20}
      - {series: 'teralog_backlog_standby{job="teralog",cluster="east",instance="b1",topic="t"}', values: 0x40}
      - {series: 'teralog_backlog_standby{job="teralog",cluster="west",instance="b1",topic="t"}', values: 1x20 0x20}
      - {series: 'teralog_group_lag_seconds{job="teralog",cluster="east",instance="b1",group="g",topic="t"}', values: 900x40}
      - {series: 'teralog_group_lag_seconds{job="teralog",cluster="west",instance="b1",group="g",topic="t"}', values: 900x40}
      - {series: 'teralog_group_dead_letters{job="teralog",cluster="west",instance="b1",group="g"}', values: 1x40}
      - {series: 'teralog_group_overtaken_partitions{job="teralog",cluster="west",instance="b1",group="g"}', values: 1x40}
      - {series: 'teralog_backlog_bytes{job="teralog",cluster="west",instance="b1",group="g",topic="t"}', values: 9x40}
      - {series: 'teralog_backlog_limit_bytes{job="teralog",cluster="west",instance="b1",topic="t"}', values: 9x40}
    promql_expr_test:
      - expr: count by (cluster, alertname) (ALERTS)
        eval_time: 15m
        exp_samples:
          - {labels: '{cluster="east",alertname="TeralogGroupLag"}', value: 1}
      - expr: count by (cluster, alertname) (ALERTS)
        eval_time: 35m
        exp_samples:
          - {labels: '{cluster="east",alertname="TeralogGroupLag"}', value: 1}
          - {labels: '{cluster="west",alertname="TeralogGroupLag"}', value: 1}
          - {labels: '{cluster="west",alertname="TeralogDeadLetters"}', value: 1}
          - {labels: '{cluster="west",alertname="TeralogGroupOvertaken"}', value: 1}
          - {labels: '{cluster="west",alertname="TeralogBacklogFull"}', value: 1}
  - name: a broker of an older version, without a cluster label, still raises alerts
    interval: 1m
    input_series:
      - {series: 'teralog_group_lag_seconds{job="teralog",instance="b1",group="g",topic="t"}', values: 900x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TeralogGroupLag"}', value: 1}
