#!/usr/bin/env bash
# Runs the chart's pods from the image's file system, under a real control plane and
# the stand-in of kubelet.sh. Needs helm 4, kubectl, kube-apiserver, kube-scheduler and
# kube-controller-manager 1.34 or later, etcd, kcat, socat, openssl, curl and jq.
#
#   deploy/test/kubernetes.sh ROOT install|upgrade      ROOT is from image.sh
#
# upgrade begins with the first released manifest, and with the binary of the latest release,
# whose absolute path TERALOG_RELEASE must give.
unshare_flags='--pid --kill-child --mount-proc' # no pod outlives the test
source "$(dirname "$0")/lib.sh"
[[ ${2:-} =~ ^(install|upgrade)$ ]] || fail "usage: deploy/test/kubernetes.sh ROOT install|upgrade"
umask 022
mkdir "$work/images"
cp -a "$1" "$work/images/teralog"
git -C "$deploy" archive be9de88 kubernetes | tar -x -C "$work"
chart=$deploy/helm/teralog
PATH=$work/images/teralog/usr/local/bin:$deploy/kubernetes:$PATH
cd "$work"
source "$deploy/test/control-plane.sh"
source "$deploy/test/kubelet.sh"

passed() { echo "ok after $SECONDS s: $*"; }
expect() { [[ $2 == "$3" ]] || fail "$1: got '$2', want '$3'"; }
put_secret() { kubectl create secret generic "$1" --from-file "$2" --dry-run=client -o yaml | kubectl apply -f - >/dev/null; }
admin() { in_pod "$release-1" teralog "$@"; }
nodes() { admin node ls -o json | jq -r "map(.$1) | join(\" \")"; }
records() { admin consume t --until-end | wc -l; }
kcat=(timeout 60 kcat -q -F kcat.conf -t t)

is_drained() {
	expect "$1 after its preStop hook" "$(in_pod "$1" teralog node ls -o json | jq -r ".[] | select(.node == ${1##*-}).state")" drained
}

is_in_sync() {
	expect "replicas behind on the ready $1" "$(in_pod "$1" teralog partition ls t -o json | jq "map(select(.isr | index(${1##*-}) | not)) | length")" 0
}

make_secrets() { # ARGUMENT... of peer-certificates
	TERALOG_HELM_RELEASE=$release peer-certificates tls "$@"
	put_secret "$release-tls" tls/secret
	openssl rand -hex 24 >password
	put_secret "$release-admin" password
}

first_start() {
	make_secrets logs 4 nodes.example
	helm install events "$chart" --set settings.reserve=1000000 >helm.log
	await kubectl wait --for condition=PodScheduled pod/events-{1,2,3}
	sync_pods
	! probe events-1 readinessProbe 2>/dev/null || fail "ready before any name resolves"
	roll_out
	expect racks "$(nodes rack | xargs -n 1 | sort | xargs)" "zone-a zone-b zone-c"
	admin topic create t -p 6
	await admin cluster health
	passed "late names, zones as racks"
}

clients() {
	openssl rand -hex 24 >shop.password
	admin user create shop --password-file - <shop.password
	admin acl allow --principal shop --topic t --op read,write
	export TERALOG_SERVERS=events-bootstrap:7400 TERALOG_CLIENT_TLS_CA=tls/secret/ca.crt
	expect "exit status without a login" "$(teralog topic ls 2>/dev/null || echo $?)" 5
	export TERALOG_USER=shop TERALOG_PASSWORD_FILE=shop.password
	seq 100 | teralog produce t -q
	printf '%s\n' security.protocol=SASL_SSL ssl.ca.location=tls/secret/ca.crt ssl.endpoint.identification.algorithm=https \
		sasl.mechanism=SCRAM-SHA-256 sasl.username=shop "sasl.password=$(<shop.password)" >kcat.conf
	seq 100 | "${kcat[@]}" -P -b events-bootstrap:9092
	passed "both protocols through the bootstrap name"

	for n in 1 2 3; do port_forward events-$n 3140$n 7402; done
	port_forward events-1 7480 7480
	await outside teralog ping --servers localhost:31401
	expect "forwarded records" "$(outside teralog consume t --until-end --servers localhost:31401 | wc -l)" 200
	await curl -fsS --cacert tls/secret/ca.crt -u "admin:$(<password)" https://localhost:7480/api/overview
	expect "metrics without a login" "$(curl -s --cacert tls/secret/ca.crt -o /dev/null -w '%{http_code}' https://localhost:7480/metrics)" 401
	expect "errors in a bundle" "$(admin debug bundle --http localhost:7480 -o json | jq .errors)" 0
	passed "forwarded ports, debug bundle"
}

rollout() {
	admin node drain 3
	while [[ ! -e enough ]]; do echo record && sleep 0.1; done | tee sent | teralog produce t -q 2>producer.log &
	local producer=$!
	helm upgrade events "$chart" --reuse-values --set external.type=NodePort,external.host=nodes.example,external.kafkaBasePort=31900 >helm.log
	open_node_ports
	after_drain=is_drained when_ready=is_in_sync roll_out
	touch enough
	wait $producer || fail "a write failed during the rollout"
	total=$((200 + $(wc -l <sent)))
	[[ $(nodes state) == "up up drain"* ]] || fail "a restart must end the hook's drain and keep the operator's"
	admin node undrain 3
	expect "records from outside" "$(outside teralog consume t --until-end --servers nodes.example:31401 | wc -l)" $total
	expect "Kafka's records from outside" "$(outside "${kcat[@]}" -C -e -b nodes.example:31901 | wc -l)" $total
	passed "a rollout under writes, node ports"
}

serves_new_certificate() {
	openssl s_client -connect "${pod_ip[$1]}:7400" </dev/null | openssl x509 | cmp - "tls/secret/$1.crt"
}

renewal() {
	make_secrets logs 4 nodes.example
	admin user passwd admin --password-file - <password
	! hook events-1 lifecycle.preStop 2>/dev/null || fail "the hook hid a failed login"
	for pod in events-{1,2,3}; do
		write_secrets $pod
		in_pod $pod teralog-pod reload
		await serves_new_certificate $pod
	done
	passed "new certificates and password"
}

scaling() {
	helm upgrade events "$chart" --reuse-values --set replicas=4 >helm.log
	after_drain=false roll_out
	open_node_ports
	await admin cluster health
	expect states "$(nodes state)" "up up up up"
	admin cluster rebalance --wait
	admin node decommission 4 --yes --wait
	wait "${pod_job[events-4]}" || true
	helm upgrade events "$chart" --reuse-values --set replicas=3 >helm.log
	roll_out
	passed "a fourth pod comes and goes"
}

# The first founder must join the others again, and the hook's marker is lost with its volume.
new_volume() {
	kubectl delete pod events-1 --wait=false
	stop_pod events-1
	rm -r pods/events-1/data
	await kubectl wait --for condition=PodScheduled pod/events-1
	when_ready=is_in_sync roll_out
	expect states "$(nodes state)" "up up up"
	passed "a pod with a new volume"
}

full_restart() {
	kubectl delete pods --all --wait=false
	for pod in events-{1,2,3}; do hook $pod lifecycle.preStop; done
	for pod in events-{1,2,3}; do kill "${pod_pid[$pod]}"; done
	for pod in events-{1,2,3}; do wait "${pod_job[$pod]}"; done
	roll_out
	expect states "$(nodes state)" "up up up"
	expect records "$(records)" $total
	passed "all pods deleted at once"
}

from_released_manifest() {
	cp -a images/teralog images/released
	cp "$TERALOG_RELEASE" images/released/usr/local/bin/teralog
	cp kubernetes/teralog-pod images/released/usr/local/bin
	kubernetes/peer-certificates tls logs 3 2>/dev/null
	put_secret teralog-tls tls/secret
	sed 's/image: teralog/image: released/' kubernetes/teralog.yaml | kubectl apply -f -
	roll_out
	admin topic create t -p 6
	seq 100 | admin produce t -q
	kubectl apply --warnings-as-errors --dry-run=server -f "$deploy/kubernetes/teralog-secure.yaml"
	kubectl apply --warnings-as-errors -f "$deploy/kubernetes/teralog.yaml"
	after_drain=is_drained when_ready=is_in_sync roll_out
	[[ $(nodes rack) == zone-?\ zone-?\ zone-? ]] || fail "the brokers have no racks"
	seq 100 | teralog produce t -q --servers teralog-bootstrap:7400
	passed "from the released manifest, with its certificates"
}

to_secured_chart() {
	helm install teralog "$chart" --set secure=false --take-ownership --force-conflicts >helm.log
	after_drain=false roll_out
	make_secrets logs 3
	admin user create shop --password-file - <password
	admin acl allow --principal shop --topic t --op read
	helm upgrade teralog "$chart" --reuse-values --set secure=true --force-conflicts >helm.log
	after_drain=is_drained when_ready=is_in_sync roll_out
	expect "exit status without a login" "$(teralog topic ls --servers teralog-bootstrap:7400 --tls-ca tls/secret/ca.crt 2>/dev/null || echo $?)" 5
	expect states "$(nodes state)" "up up up"
	expect records "$(admin consume t --until-end --auth-user shop | wc -l)" 200
	passed "Helm takes over, and turns logins on"
}

use_namespace logs
if [[ $2 == install ]]; then
	release=events
	for part in first_start clients rollout renewal scaling new_volume full_restart; do $part; done
else
	release=teralog
	from_released_manifest
	to_secured_chart
fi
