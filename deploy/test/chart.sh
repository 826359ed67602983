#!/usr/bin/env bash
# Checks the chart's rules, the arguments that its pods derive, the certificates, and
# that the plain manifests are current. Needs helm and openssl, but not root.
set -euo pipefail
deploy=$(realpath "$(dirname "$0")/..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
PATH=$work:$deploy/kubernetes:$PATH

# expect STATUS TEXT COMMAND...
expect() {
	local output status=0
	output=$("${@:3}" 2>&1) || status=$?
	[[ $status == "$1" && $output == *"$2"* ]] && return
	echo "FAIL: ${*:3}: want status $1 and '$2', got $status: $output" >&2
	exit 1
}
render() { helm template log "$deploy/helm/teralog" --kube-version 1.31.0 --set "$@"; }

helm lint --quiet --strict --kube-version 1.31.0 "$deploy/helm/teralog"
generate .
for manifest in *.yaml; do diff -u "$deploy/kubernetes/$manifest" "$manifest"; done

expect 1 replicas render replicas=2
expect 1 secured render secured=true
expect 0 'TERALOG_AUTH, value: scram' render secure=true
expect 0 'TERALOG_AUTH, value: none' render secure=false
expect 1 'needs secure=true' render secure=false,external.type=NodePort,external.host=a
expect 1 'needs external.host' render external.type=NodePort
expect 1 'needs {n}' render external.type=LoadBalancer,external.host=a
expect 1 LoadBalancer render 'external.sourceRanges={192.0.2.0/24}'
expect 1 host render 'external.host=a b'
expect 1 overlap render external.kafkaBasePort=31398
expect 1 'needs kafka=true' render kafka=false,external.kafkaBasePort=31900
expect 1 'every broker' render 'racks={a,b}'
expect 1 'settings.tls-listen cannot' render settings.tls-listen=:1
expect 1 'settings.http-pprof cannot' render settings.http-pprof=true
expect 0 '"dns":"log3.example"' render 'external.type=LoadBalancer,external.host=log{n}.example,external.annotations.dns=log{n}.example'
expect 0 'value: "$$(POD_NAME): \"x\""' render 'settings.pool=$(POD_NAME): "x"'
expect 0 'value: "20000000"' render kafka=false --set-json settings.memory=20000000

listeners() { render "${2:-kafka=true}" --set-json "kafkaListeners=[$1]"; }
outside='{"name": "outside", "port": 9093, "basePort": 31900, "options": "sasl=plain,scram-sha-512"}'
both=$outside', {"name": "old", "port": 9094, "tls": false, "options": "anonymous=true"}'
expect 0 'value: "outside 9093 31900 tls=true sasl=plain,scram-sha-512;old 9094 0 tls=false anonymous=true"' listeners "$both"
for part in 'kafka-9094, containerPort: 9094' 'port: kafka-9094' 'kafka-9094, port: 9094' $'targetPort: kafka-9093\n      port: 31902'; do
	expect 0 "$part" listeners "$both" external.type=NodePort,external.host=a
done
expect 1 '' grep 'targetPort: kafka-9094' <(listeners "$both" external.type=NodePort,external.host=a)
expect 1 'is taken' listeners '{"name": "a", "port": 9092}'
expect 1 'is taken' listeners '{"name": "default", "port": 9093}'
expect 1 overlap listeners "$outside" external.kafkaBasePort=31902
expect 1 'needs tls' listeners '{"name": "a", "port": 9093, "basePort": 31900, "tls": false}' external.type=NodePort,external.host=a
expect 1 'settings.kafka-listener cannot' render settings.kafka-listener=a

# The broker accepts a group-readable secret only as a credential.
expect 0 'TERALOG_STORE_KEY_FILE, value: "credential:store.keys"' render storeKeySecret=keys
expect 0 'path: store.keys' render storeKeySecret=keys,secure=false
expect 1 'already sets' render storeKeySecret=keys,settings.store-key-file=/keys
oidc=oidcSecret=sso,settings.oidc-client-id=console
expect 0 'TERALOG_OIDC_CLIENT_SECRET_FILE, value: "credential:oidc.secret"' render $oidc
expect 0 'path: oidc.secret' render $oidc
expect 1 'already sets' render $oidc,settings.oidc-client-secret-file=/secret
expect 1 'needs secure=true' render $oidc,secure=false
expect 1 'needs settings.oidc-client-id' render oidcSecret=sso

expect 0 '"team": "shop"' render podLabels.team=shop
expect 1 'podLabels.app cannot' render podLabels.app=other
expect 0 'priorityClassName: "high"' render priorityClassName=high
volume='extraVolumes[0].name=ca,extraVolumes[0].configMap.name=roots'
mount='extraVolumeMounts[0].name=ca,extraVolumeMounts[0].mountPath'
expect 0 '- {"configMap":{"name":"roots"},"name":"ca"}' render "$volume"
expect 0 '- {"mountPath":"/etc/ca","name":"ca"}' render "$volume,$mount=/etc/ca"
expect 1 'not in extraVolumes' render "$mount=/etc/ca"
expect 1 'would hide' render "$volume,$mount=/var/lib/teralog/data/"
expect 1 'is taken' render 'extraVolumes[0].name=data'

monitor=serviceMonitor.enabled=true,serviceMonitor.loginSecret=scraper
expect 0 'targetLabel: job, replacement: "teralog"' render serviceMonitor.enabled=true,secure=false
expect 1 '' grep -E 'https|basicAuth' <(render $monitor,secure=false)
expect 1 'must log in' render serviceMonitor.enabled=true
expect 0 'password: {name: "scraper", key: password}' render $monitor
expect 0 'serverName: log-bootstrap.test.svc' render $monitor --namespace test
expect 0 '{name: "own", key: ca.crt}' render $monitor,tlsSecret=own
expect 0 'labels: {"release":"prometheus"}' render $monitor,serviceMonitor.labels.release=prometheus
expect 1 interval render $monitor,serviceMonitor.interval=often
# After helm upgrade --reuse-values, the values that an older chart lacked are missing.
expect 0 StatefulSet render serviceMonitor=null,podLabels=null,kafkaListeners=null,extraVolumes=null,storeKeySecret=null,oidcSecret=null

# The command prints its arguments or OUTPUT, and LATER once a hook has slept.
printf '#!/bin/sh\ncat output 2>/dev/null || echo "${OUTPUT:-$*}"\n' >teralog
printf '#!/bin/sh\n[ -z "${LATER:-}" ] || echo "$LATER" >output\n' >sleep
chmod +x teralog sleep
export POD_NAME=log-12 POD_DOMAIN=log.test.svc
expect 0 'has no rack' teralog-pod serve
expect 0 '--rack zone' env POD_ZONE=zone teralog-pod serve
expect 0 '--rack b' env POD_NAME=log-2 POD_ZONE=zone POD_RACKS=a,b,c teralog-pod serve
expect 0 'advertise=log12.example:112' env 'POD_EXTERNAL_HOST=log{n}.example' POD_EXTERNAL_BASE_PORT=100 teralog-pod serve
expect 0 '--kafka-listener a listen=0.0.0.0:9093 advertise=log12.example:212 tls=true cert=/12.crt --kafka-listener b listen=0.0.0.0:9094 advertise=log-12.log.test.svc:9094 tls=false' \
	env 'POD_EXTERNAL_HOST=log{n}.example' POD_EXTERNAL_BASE_PORT=100 'POD_KAFKA_LISTENERS=a 9093 200 tls=true cert=/{n}.crt;b 9094 0 tls=false' teralog-pod serve
expect 0 'node undrain 12' teralog-pod started # the volume is new
mkdir data
expect 0 '' teralog-pod serve
expect 1 '' test -e drained-by-hook
expect 0 '' env 'OUTPUT=[{"isr": [1, 12]}, {"isr": []}]' teralog-pod started
expect 1 'cannot reach' env 'OUTPUT=12 log-12:7400 down observer' teralog-pod started
expect 1 '1 replicas' env 'OUTPUT=[{"isr": [1, 12]}, {"isr": [1, 2, 112]}]' teralog-pod started
expect 1 '1 replicas' env 'OUTPUT=[]' 'LATER=[{"isr": [1, 2]}]' teralog-pod started
rm output

peer-certificates 'my tls' test 2 'log{n}.example' 192.0.2.7
verify() { openssl verify -x509_strict -CAfile 'my tls/secret/ca.crt' "$@" 'my tls/secret/teralog-2.crt'; }
for host in teralog-2.teralog.test.svc teralog-bootstrap{,.test{,.svc{,.cluster.local}}} localhost log2.example; do
	expect 0 OK verify -verify_hostname $host
done
expect 0 OK verify -verify_ip 192.0.2.7
expect 2 mismatch verify -verify_hostname teralog-1.teralog.test.svc
expect 2 'not a host name' peer-certificates tls test 2 a.example,b.example
expect 2 COUNT peer-certificates tls test three
rm 'my tls/ca.key'
expect 2 'ca.key is missing' peer-certificates 'my tls' test 2
echo "ok: manifests, values, pod arguments, certificates"
