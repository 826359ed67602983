#!/usr/bin/env bash
# Has a real API server validate the manifests, then runs the pods' commands and
# probes as local processes, with names that resolve late and change address.
# Needs teralog, kube-apiserver, kubectl, etcd, openssl and jq on the PATH.
source "$(dirname "$0")/lib.sh"
PATH=$deploy/kubernetes:$PATH
cd "$work"

etcd --data-dir etcd --listen-peer-urls http://127.0.0.1:2380 \
	--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &
openssl genrsa -out accounts.key 2048
echo 'test,admin,1,system:masters' >tokens.csv
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
	--endpoint-reconciler-type none --cert-dir certs --token-auth-file tokens.csv --service-account-issuer test \
	--service-account-key-file accounts.key --service-account-signing-key-file accounts.key >apiserver.log 2>&1 &
kube() { kubectl --kubeconfig /dev/null --cache-dir cache -s https://127.0.0.1:6443 --insecure-skip-tls-verify --token test "$@"; }
await kube get --raw /readyz
await kube label namespace default pod-security.kubernetes.io/warn=restricted
peer-certificates tls default 4 2>certificates.log
kube create secret generic teralog-tls --from-file tls/secret
kube apply --validate=strict --warnings-as-errors -f "$deploy/kubernetes/teralog.yaml"
kube get statefulset teralog -o json | jq '.spec.template.spec.containers[0]' >container.json

mount -t tmpfs tmpfs /run
install -D -m 0440 -t "$(jq -r '.volumeMounts[] | select(.name == "tls").mountPath' container.json)" tls/secret/*
touch hosts
echo 'hosts: files' >nsswitch.conf
mount --bind hosts /etc/hosts
mount --bind nsswitch.conf /etc/nsswitch.conf
declare -a ip pid
publish() { for i in "${!ip[@]}"; do echo "${ip[i]} teralog-$i.teralog.default.svc"; done >hosts; }

# in_pod N PATH replaces the shell by the container's command at that path, as the kubelet runs it.
in_pod() {
	mapfile -t words < <(jq -r --arg pod "teralog-$1" --arg ip "${ip[$1]}" '
		{"metadata.name": $pod, "metadata.namespace": "default", "status.podIP": $ip} as $fields
		| (reduce .env[] as $e ({}; . as $env
			| .[$e.name] = ($e.value // $fields[$e.valueFrom.fieldRef.fieldPath] | gsub("\\$\\((?<v>\\w+)\\)"; $env[.v])))
			| to_entries[] | "\(.key)=\(.value)"), '"$2[]" container.json)
	mkdir -p "volume-$1"
	exec env -C "volume-$1" "${words[@]}"
}
hook() (in_pod "$1" "$2.exec.command")
probe() { curl -fsS "http://${ip[$1]}:$(jq -r "$2"'.httpGet as $get | .ports[] | select(.name == $get.port) | "\(.containerPort)\($get.path)"' container.json)"; }
state() { teralog node ls -o json | jq -r ".[] | select(.node == $1) | .state"; }

start() { # N ADDRESS
	ip[$1]=$2
	in_pod "$1" .command >>"pod-$1.log" 2>&1 &
	pid[$1]=$!
	await probe "$1" .livenessProbe
}

ready() {
	await hook "$1" .startupProbe
	await probe "$1" .readinessProbe
}

replace() { # N ADDRESS
	hook "$1" .lifecycle.preStop
	[[ $(state "$1") == drained ]] || fail "pod $1 was not drained"
	kill "${pid[$1]}"
	wait "${pid[$1]}"
	seq 100 | teralog produce t -q
	start "$1" "$2"
	publish
	ready "$1"
	teralog cluster health >health.log || fail "pod $1 was ready before it had caught up"
}

for n in 1 2 3; do start $n 127.0.1.$n; done
! probe 1 .readinessProbe 2>/dev/null || fail "ready before any name resolves"
publish
for n in 1 2 3; do ready $n; done
export TERALOG_SERVERS=teralog-1.teralog.default.svc:7400,teralog-2.teralog.default.svc:7400
teralog topic create t -p 6
teralog node drain 3
for n in 3 2 1; do replace $n 127.0.2.$n; done
[[ $(state 1) == up && $(state 3) == drain* ]] || fail "a restart must end the hook's drain and keep the operator's"
start 4 127.0.2.4
publish
ready 4
[[ $(state 4) == up ]] || fail "a fourth pod did not join"
[[ $(teralog consume t --until-end | wc -l) == 300 ]] || fail "records are missing"
echo "ok: manifests, late names, a rollout with new addresses, a fourth pod"
