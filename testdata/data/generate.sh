#!/usr/bin/env bash
# Writes a frozen sample of data directories, which broker/samples_test.go opens.
# Generate a level's samples once, with the release that introduces the level.
#
#   testdata/data/generate.sh BINARY LEVEL NODES [FIRST_PORT]
set -euo pipefail
bin=$(realpath "$1") level=$2 nodes=$3 port=${4:-17400}
out=$(realpath "$(dirname "$0")")/level$level-nodes$nodes.tar.gz
repo=$(realpath "$(dirname "$0")/../..")
work=$(mktemp -d)
pids=()
confirm=()
if ((level >= 7)); then confirm=(--yes); fi
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

peers=
if ((nodes > 1)); then
	for n in $(seq "$nodes"); do peers+=${peers:+,}$n@127.0.0.1:$((port + 10 + n)); done
fi
racks=() # by node
start_all() {
	for n in $(seq "$nodes"); do
		: >"$work/out$n"
		local extra=()
		((level < 4)) || extra=(--kafka-listen "127.0.0.1:$((port + 30 + n))")
		((level < 5)) || extra+=(--audit)
		"$bin" serve --node "$n" --peers "$peers" --data-dir "$n" --listen "127.0.0.1:$((port + n))" "${extra[@]}" \
			${racks[n]:+--rack "${racks[n]}"} --reserve 0 --log-level error >"$work/out$n" &
		pids[n]=$!
	done
	for n in $(seq "$nodes"); do
		until grep -q ready "$work/out$n"; do
			kill -0 "${pids[n]}"
			sleep 0.1
		done
	done
}
start_all

export TERALOG_SERVERS=127.0.0.1:$((port + 1))
"$bin" topic create gone
"$bin" topic delete gone --yes
"$bin" topic create rolled -c segment.bytes=4096 -c max.batch.bytes=4096
"$bin" topic create packed -p 2 -c flush=sync
# At level 1 only the node that holds the partitions can serve them.
for n in $(seq "$nodes"); do
	[[ ! -d $work/$n/topics/rolled ]] || TERALOG_SERVERS=127.0.0.1:$((port + n))
done
for first in $(seq 0 100 900); do seq "$first" $((first + 99)) | "$bin" produce rolled -q; done
seq 0 999 | "$bin" produce packed -p 1 -z zstd -q

if ((level >= 2)); then
	"$bin" consume rolled --group readers --from start -n 400 >/dev/null
	"$bin" topic create atomic
	seq 0 999 | "$bin" produce atomic --txn writer -q
	echo later | "$bin" produce atomic --delay 24h -q
fi

# A mirror of Kafka with a gap, an aborted transaction, a copied rule, a setting of the
# copy's own and a promoted topic. Another broker's Kafka listener is the source.
mirror_kafka() {
	local native=127.0.0.1:$((port + 20)) kafka=127.0.0.1:$((port + 21))
	at_source() { TERALOG_SERVERS=$native "$bin" "$@"; }
	"$bin" serve --data-dir source --listen "$native" --kafka-listen "$kafka" --reserve 0 --log-level error >/dev/null &
	pids+=($!)
	sleep 2
	at_source topic create moving
	at_source topic create moved
	at_source acl allow --principal bob --topic moving --op read
	seq 0 9 | at_source produce moved -q
	"$bin" mirror create move --source "kafka://$kafka" --topics 'mov*' --acls
	sleep 3
	"$bin" topic alter moving -c segment.age=1h
	"$bin" mirror promote move --topics moved --yes
	"$bin" mirror pause move
	sleep 1
	echo lost | at_source produce moving -q
	at_source topic trim moving --before 1 --yes
	(echo aborted && sleep 2) | TERALOG_SERVERS=$native timeout -s KILL 1 "$bin" produce moving --txn mover -q || true
	seq 0 9 | at_source produce moving --txn mover -q
	"$bin" mirror resume move
	sleep 3
}

if ((level >= 3)); then
	"$bin" topic create purged
	seq -5 999 | "$bin" produce purged --txn purger -q
	sleep 1 # for the marker
	"$bin" topic trim purged --before 5 --purge --wait --yes
	"$bin" topic create jobs
	echo bad | "$bin" produce jobs -q
	"$bin" consume jobs --group team/jobs --until-end --exec false || (($? == 8)) # a dead letter
	"$bin" acl allow --principal alice --group team/jobs --op read
	"$bin" acl allow --principal alice --topic jobs --op read
	"$bin" acl allow --principal alice --topic jobs --op alter-only
	"$bin" topic defaults -c retention=none
	"$bin" topic create due -c leader.rack=east -c kafka.compression.type=lz4
	"$bin" topic create later -c delay.target=due
	echo later | "$bin" produce later -H delay=24h -q
	sleep 1 # for the coordinator to take it
	mirror_kafka
fi

# A mirror that has copied a user, a rule and a quota from the source of mirror_kafka.
mirror_access() {
	local native=127.0.0.1:$((port + 20))
	echo sample-password >"$work/password"
	at_source topic create standby
	at_source user create carol --password-file "$work/password"
	at_source acl allow --principal carol --topic standby --op read
	at_source quota set --tenant copied --bytes 1MiB
	"$bin" mirror create access --source "$native" --topics standby --acls
	sleep 3
}

# Two mirrors with a cut that has a group offset and a delayed record. One has landed on it.
mirror_cuts() {
	local native=127.0.0.1:$((port + 20))
	for name in ready landed; do
		at_source topic create $name
		seq 0 9 | at_source produce $name --txn cutter -q
		at_source consume $name --group cutters --from start -n 4 >/dev/null
		echo later | at_source produce $name --delay 8000h -q
		"$bin" mirror create $name --source "$native" --topics $name
	done
	sleep 5
	"$bin" mirror promote landed --force --yes
}

# A copy of a compacted Kafka topic that has missed a tombstone, and was copied afresh.
mirror_compacted() {
	local native=127.0.0.1:$((port + 20))
	at_source topic create keyed -c cleanup.policy=compact -c tombstone.retention=0s -c compaction.max.lag=1s
	echo old | at_source produce keyed -k gone -q
	"$bin" mirror create keyed --source "kafka://127.0.0.1:$((port + 21))" --topics keyed
	sleep 2
	"$bin" mirror pause keyed
	sleep 1
	echo gone: | at_source produce keyed -K : -Z -q
	echo new | at_source produce keyed -k kept -q
	for _ in 1 2; do at_source topic compact keyed "${confirm[@]}" && sleep 2; done
	"$bin" mirror resume keyed
	sleep 5
}

# A share group with a dead letter, a record that backs off, a parked key behind that, and a lock.
share_group() {
	"$bin" topic create queued
	"$bin" group alter workers -c share.auto.offset.reset=earliest -c share.order=key -c share.backoff.ms=86400000 \
		-c share.partition.max.record.locks=100 -c share.record.lock.duration.ms=3600000
	{
		printf '%s\n' a:accept b:reject hot:release
		seq 150 | sed 's/.*/hot:accept/'
		printf '%s\n' c:keep d:last
	} | "$bin" produce queued -K : -q
	go run -C "$repo/sim/kafkaclients" ./sample "127.0.0.1:$((port + 31))" workers queued
	sleep 3 # for the dead letter
}

if ((level >= 4)); then
	mirror_access
	mirror_cuts
	mirror_compacted
	"$bin" topic create indexed -c index.keys=on -c index.headers=trace -c segment.bytes=4096 -c max.batch.bytes=4096
	for first in $(seq 0 100 900); do seq "$first" $((first + 99)) | "$bin" produce indexed -k "k$first" -H "trace=t$first" -q; done
	"$bin" topic alter indexed -c backlog.groups=readers -c backlog.bytes=1GiB
	"$bin" topic hold indexed
	"$bin" topic hold indexed --until +36000d
	"$bin" user create member --no-password --role team
	"$bin" acl allow --principal role:team --topic indexed --op read
	"$bin" quota set --tenant limited --stored-bytes 1GiB
	"$bin" topic create synced -c flush=sync -c segment.bytes=4096 -c max.batch.bytes=4096
	for first in $(seq 0 100 900); do seq "$first" $((first + 99)) | "$bin" produce synced -q; done
	"$bin" partition transfer-leader synced/0
	kill -9 "${pids[@]}" # for elections among replicas that may be copies
	wait
	racks=([1]=a [2]=b [3]=a)
	start_all
	sleep 10
	if ((nodes >= 3)); then # the demotion of a slow broker, and its end
		for _ in $(seq 16); do
			kill -STOP "${pids[3]}" && sleep 0.55
			kill -CONT "${pids[3]}" && sleep 0.1
		done
		"$bin" events | grep 'far slower' >/dev/null
		sleep 20
	fi
	if ((nodes >= 3)); then
		"$bin" topic defaults -c min.insync.racks=1
		"$bin" topic create stretched -c min.insync.racks=2
		"$bin" node drain 2 # so that both replicas go to rack a
		"$bin" topic create displaced -r 2
		"$bin" node undrain 2
	fi
	share_group
	"$bin" topic create journaled -c flush=sync
	for first in $(seq 0 10 90); do seq "$first" $((first + 9)) | "$bin" produce journaled -q; done
fi

if ((level >= 5)); then # audit events that node 1 has no time to commit
	"$bin" topic create audited -c audit=on
	"$bin" partition transfer-leader audited/0 --to 1
	sleep 3
	seq 0 9 | "$bin" produce audited -q
	"$bin" consume audited --until-end >/dev/null
fi

# The first of several nodes crashes, so that the sample also needs recovery.
if ((nodes > 1)); then kill -9 "${pids[1]}"; fi
kill "${pids[@]}" 2>/dev/null || true
wait
pids=()
seq "$nodes" | tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --exclude 'events*' -czf "$out" -T -
