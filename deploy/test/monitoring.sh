#!/usr/bin/env bash
# Tests the alerts, loads them into a real Prometheus, and expects data for every query
# of the dashboard. Needs teralog, prometheus, promtool and jq on the PATH.
source "$(dirname "$0")/lib.sh"
stop_signal=TERM
cd "$work"

promtool check rules "$deploy/prometheus/alerts.yml"
promtool test rules "$deploy/test/alerts_test.yml"
teralog dev --nodes 3 --data-dir cluster >cluster.log 2>&1 &
cat >prometheus.yml <<END
global: {scrape_interval: 1s, evaluation_interval: 2s}
rule_files: ["$deploy/prometheus/alerts.yml"]
scrape_configs:
  - job_name: teralog
    static_configs: [{targets: ["127.0.0.1:7480", "127.0.0.1:7481", "127.0.0.1:7482"]}]
END
prometheus --web.listen-address 127.0.0.1:9090 >prometheus.log 2>&1 &
await teralog cluster health
teralog topic create t -p 3 -c backlog.groups=readers -c backlog.bytes=1GiB
for i in $(seq 2000); do echo "$i" && sleep 0.1; done | teralog produce t -q 2>producer.log &
teralog consume t -g readers -n 1 >/dev/null
teralog group alter workers -c share.auto.offset.reset=earliest
teralog consume t -g workers >/dev/null 2>worker.log &
teralog topic create t -p 3 2>/dev/null && fail "the topic was created twice" # for the panel of errors
mkdir backups
teralog backup create --to "file://$work/backups"
teralog serve --data-dir source --listen 127.0.0.1:7500 >source.log 2>&1 &
await teralog topic create copied --if-not-exists --servers 127.0.0.1:7500
teralog mirror create standby --source 127.0.0.1:7500 --topics copied

api() { curl -fsS -G "http://127.0.0.1:9090/api/v1/$1" --data-urlencode "$2" | jq -e "$3"; }
mapfile -t queries < <(jq -r '.panels[].targets[].expr' "$deploy/grafana/teralog.json" | sed 's/$job/teralog/g; s/$cluster//g; s/$__rate_interval/1m/g')
((${#queries[@]})) || fail "the dashboard has no queries"
for query in "${queries[@]}"; do
	await api query "query=$query" 'any(.data.result[]; .value[1] != "NaN")'
done
await api rules type=alert '[.data.groups[].rules[].health] | unique == ["ok"]'
echo "ok: ${#queries[@]} queries return data, and every alert evaluates"
