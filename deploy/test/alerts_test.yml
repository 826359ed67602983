# promtool test rules alerts_test.yml
rule_files: [../prometheus/alerts.yml]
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
  - name: a stopped service and overdue work page after two minutes, once for a group whose coordinator moves
    interval: 1m
    input_series:
      - {series: 'teralog_group_stopped{job="teralog",instance="b1",group="g"}', values: 0 1 1 stale}
      - {series: 'teralog_group_stopped{job="teralog",instance="b2",group="g"}', values: _ _ _ 1 1 0}
      - {series: 'teralog_group_oldest_unfinished_seconds{job="teralog",instance="b1",group="late"}', values: 900 960 1020 1080 1140 0}
      - {series: 'teralog_group_oldest_unfinished_seconds{job="teralog",instance="b1",group="prompt"}', values: 900x5}
    promql_expr_test:
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="TeralogGroupStopped",group="g"}', value: 1}
          - {labels: '{alertname="TeralogWorkOverdue",group="late"}', value: 1}
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
  - name: lasting refusals of native or Kafka connections raise one alert for a broker
    interval: 1m
    input_series:
      - {series: 'teralog_connections_refused_total{job="teralog",instance="native"}', values: 0+1x10}
      - {series: 'teralog_connections_refused_total{job="teralog",instance="kafka"}', values: 0x10}
      - {series: 'teralog_kafka_connections_rejected_total{job="teralog",instance="kafka"}', values: 0+1x10}
      - {series: 'teralog_connections_refused_total{job="teralog",instance="both"}', values: 0+1x10}
      - {series: 'teralog_kafka_connections_rejected_total{job="teralog",instance="both"}', values: 0+1x10}
      - {series: 'teralog_connections_refused_total{job="teralog",instance="once"}', values: 0 1x9}
    promql_expr_test:
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TeralogConnectionsRefused",instance="native"}', value: 1}
          - {labels: '{alertname="TeralogConnectionsRefused",instance="kafka"}', value: 1}
          - {labels: '{alertname="TeralogConnectionsRefused",instance="both"}', value: 1}
