#!/usr/bin/env bash
# Installs the package in a booted Debian container, and tries the demo and the
# unit. Needs systemd-nspawn and a root file system, which it copies:
#
#   debootstrap --variant=minbase --include=systemd,procps bookworm ROOT
#   deploy/test/systemd.sh ROOT PACKAGE
source "$(dirname "$0")/lib.sh"
source "$deploy/test/containers.sh"
root=$work/root
cp -a "${1:?root file system}" "$root"
cp "${2:?package}" "$root/teralog.deb"
cd "$work"

boot "$root"
inside() { nsenter --target "$init" --mount --pid --root --wd env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }
property() { [[ $(inside systemctl show --value -p "$1" teralog) == "$2" ]]; }
logged() { inside journalctl -u teralog | grep -E "$1"; }
await inside systemctl is-active multi-user.target
inside dpkg -i /teralog.deb >dpkg.log
inside teralog demo >demo.log

PATH=$PATH:$root/usr/bin
peers=1@127.0.0.1:7411,2@127.0.0.1:7412,3@127.0.0.1:7413
certificate() {
	openssl req -x509 -newkey rsa:2048 -nodes -subj "/CN=$1" -addext subjectAltName=IP:127.0.0.1 \
		-keyout "$root/etc/teralog/tls.key" -out "$root/etc/teralog/tls.crt" 2>/dev/null
	inside chown teralog /etc/teralog/tls.key
}
certificate first
cat >>"$root/etc/teralog/teralog.conf" <<END
peers = $peers
tls-listen = 127.0.0.1:7443
tls-cert = /etc/teralog/tls.crt
tls-key = /etc/teralog/tls.key
END
mkdir "$root/etc/systemd/system/teralog.service.d"
printf '[Service]\nWatchdogSec=8\nTimeoutAbortSec=1\n' >"$root/etc/systemd/system/teralog.service.d/test.conf"
inside systemctl daemon-reload

inside systemctl start --no-block teralog
await curl -fsS http://127.0.0.1:7480/healthz
property ActiveState activating || fail "ready without a quorum"
for n in 2 3; do
	teralog serve --node $n --peers $peers --listen 127.0.0.1:740$n --data-dir node-$n >node-$n.log 2>&1 &
done
await property ActiveState active
export TERALOG_SERVERS=127.0.0.1:7402
await teralog cluster health
teralog topic create t -p 6

certificate second
inside systemctl reload teralog
await teralog topic ls --servers 127.0.0.1:7443 --tls-ca "$root/etc/teralog/tls.crt"

sleep 10
property NRestarts 0 || fail "the watchdog ended a healthy broker"
for i in $(seq 200); do echo "$i" && sleep 0.02; done | teralog produce t -q &
producer=$!
sleep 1
inside systemctl stop teralog
property Result success || fail "the stop was not clean"
logged 'leader changed.* from=1 ' >/dev/null || fail "the broker did not see its successors elected"
wait $producer
[[ $(teralog consume t --until-end | wc -l) == 200 ]] || fail "records are missing"

inside systemctl start teralog
inside systemctl kill --signal STOP teralog
await logged 'Watchdog timeout'
await property NRestarts 1
await teralog cluster health

inside dpkg --purge teralog >>dpkg.log 2>&1
[[ -n $(ls "$root/var/lib/teralog") ]] || fail "a purge deleted the data"
echo "ok: package, demo, readiness, reload, handover, watchdog"
