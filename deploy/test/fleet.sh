#!/usr/bin/env bash
# Runs every playbook against four booted containers, while the tutorial's order service works.
# Needs systemd-nspawn, ssh and ansible-core, and a root file system, which it copies:
#
#   debootstrap --variant=minbase --include=systemd,procps,openssh-server,python3 bookworm ROOT
#   deploy/test/fleet.sh ROOT OLD_PACKAGE NEW_PACKAGE ORDER_SERVICE
source "$(dirname "$0")/lib.sh"
root=$(realpath "${1:?root file system}") old=$(realpath "${2:?old package}") new=$(realpath "${3:?new package}") service=$(realpath "${4:?order service}")
source "$deploy/test/containers.sh"
cd "$work"
dpkg-deb -x "$new" operator
export PATH=$work/operator/usr/bin:$PATH TERALOG_CLIENT_PROFILES=$work/cluster/profiles.json LC_ALL=C.UTF-8
export ANSIBLE_HOME=$work/ansible ANSIBLE_COLLECTIONS_PATH=$work/ansible ANSIBLE_PIPELINING=1 ANSIBLE_HOST_KEY_CHECKING=0 ANSIBLE_NOCOLOR=1
ansible-galaxy collection install --offline "$deploy/ansible" </dev/null >galaxy.log 2>&1
ssh-keygen -q -t ed25519 -N '' -f key
ip link add br0 type bridge
ip addr add 10.77.0.254/24 dev br0
ip link set br0 up

declare -a machines
machine() { # NUMBER
	cp -a "$root" "host$1"
	install -D -m 0600 key.pub "host$1/root/.ssh/authorized_keys"
	boot "host$1" --network-bridge=br0
	machines[$1]=$init
	nsenter --target "$init" --net sh -c "ip addr add 10.77.0.$1/24 dev host0 && ip link set host0 up"
	await on "$1" true
}
on() { ssh -q -n -i key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null "root@10.77.0.$1" "${@:2}"; }

inventory() { # PACKAGE SETTINGS LISTENERS NODE...
	cat >inventory.yml <<END
teralog:
  vars:
    ansible_user: root
    ansible_ssh_private_key_file: $work/key
    ansible_ssh_common_args: -o UserKnownHostsFile=/dev/null
    ansible_python_interpreter: /usr/bin/python3
    teralog_package: $1
    teralog_data_dirs: [/disk1/teralog, /disk2/teralog]
    teralog_settings: {reserve: 0, disk-refuse: 100, disk-protect: 100, failure-timeout: 5s, $2}
    teralog_kafka_listeners: [$3]
  hosts:
END
	for n in "${@:4}"; do echo "    10.77.0.$n: {teralog_node: $n, teralog_rack: r$(((n - 1) % 3 + 1))}"; done >>inventory.yml
}
run() { ansible-playbook -i inventory.yml -v --diff "teralog.cluster.$1" "${@:2}" </dev/null 2>&1 | tee -a output >play.log; }
changed() { grep -qE ' changed=[1-9]' play.log; }
refuses() { # MESSAGE PLAYBOOK [FLAG...]
	! run "${@:2}" || fail "$2 has succeeded"
	grep -q "$1" play.log || fail "$2 does not say: $1"
}
# play also tries a dry run before, and a second run after.
play() { # PLAYBOOK [FLAG...]
	echo "$SECONDS s: $*"
	local before
	before=$(state)
	run "$@" --check || fail "the dry run of $1"
	[[ $(state) == "$before" ]] || fail "the dry run of $1 has changed something"
	run "$@" || fail "$1"
	changed || fail "$1 has changed nothing"
	run "$@" || fail "the second run of $1"
	! changed || fail "the second run of $1 has changed something"
}
pids() { for n in 1 2 3 4; do on $n systemctl show --value -p MainPID teralog; done; }
state() { pids; find cluster host?/etc/teralog host?/usr/bin/teralog -type f -exec cksum {} + 2>/dev/null | sort || true; }

for n in 1 2 3 4; do machine $n; done
inventory "$old" '' '' 1 2 3
play install -e teralog_certificate_days=30
[[ -z $(find host?/etc/teralog -name 'admin.password' -o -name '*.key' ! -name tls.key) ]] || fail "a host has a secret that it does not need"

teralog cluster apply "$deploy/../docs/examples/orders.conf" >apply.log
echo order-password | teralog user passwd fulfilment --password-file - >>apply.log
mkdir db
ORDERS_BROKERS=10.77.0.1:7443,10.77.0.2:7443,10.77.0.3:7443 ORDERS_CA=cluster/ca.crt ORDERS_PASSWORD=order-password ORDERS_DB=db "$service" >service.log 2>&1 &
for ((n = 1; ; n++)); do
	[[ ! -e stop ]] || break
	printf 'order-%s:created 1h\norder-%s:paid\n' $n $n && echo $n >orders && sleep 0.5
done | teralog produce orders -K: -q 2>producer.log &
producer=$!

level() { teralog cluster upgrade --dry-run -o json | grep -Eo '"from": *[0-9]+'; }
before=$(level)
inventory "$new" '' '' 1 2 3
play upgrade
[[ $(level) == "$before" ]] || fail "the upgrade has raised the feature level"
play raise_level

listener='"inside listen=:9092 advertise={{ teralog_host }}:9092 tls=true"'
before=$(pids)
inventory "$new" 'no-such-setting: 1' '' 1 2 3
refuses no-such-setting configure
[[ $(pids) == "$before" ]] || fail "an invalid setting has restarted a broker"
inventory "$new" 'http: "0.0.0.0:22"' '' 1 2 3 # valid, but the port is in use
refuses 'has not become healthy' configure -e teralog_deadline=20s
[[ $(pids | tail -n +2) == "$(tail -n +2 <<<"$before")" ]] || fail "the restarts have gone on after a failure"
inventory "$new" '' "$listener" 1 2 3
play configure
[[ $(teralog node ls --listeners | grep -c 'inside.*:9092') == 3 ]] || fail "a broker lacks the listener"

inventory "$new" '' "$listener" 1 2 3 4
refuses 'install or add' configure
play add
before=$(pids)
play renew
[[ $(pids) == "$before" ]] && cmp -s cluster/node2/tls.crt host2/etc/teralog/tls.crt || fail "the renewal"

kill -KILL "${machines[3]}"
await test ! -e "/proc/${machines[3]}"
await eval '! ip link show vb-host3'
mv host3 lost
machine 3
refuses 'playbook replace' configure
play replace -e teralog_target=10.77.0.3

play remove -e teralog_target=10.77.0.1
[[ -n $(ls host1/disk1/teralog) ]] || fail "the removal has deleted data"
inventory "$new" '' "$listener" 2 3 4
play prometheus
[[ $(grep -c ':7480' cluster/prometheus-targets.json) == 3 ]] || fail "the targets"

touch stop
wait $producer || fail "a write has failed"
all_paid() { [[ $(head -qn1 db/order-* | grep -cx paid) == $(<orders) ]]; }
await all_paid
! grep -m3 failed service.log || fail "a write of the service has failed"
! grep -qF -e "$(<cluster/admin.password)" -e 'PRIVATE KEY' output || fail "a secret is in the output"
teralog cluster health >health.log
echo "ok: every playbook beside $(<orders) orders, in $SECONDS s"
