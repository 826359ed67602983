#!/usr/bin/env bash
# Writes a frozen sample of data directories, which broker/samples_test.go opens.
# Generate a level's samples once, with the release that introduces the level.
#
#   testdata/data/generate.sh BINARY LEVEL NODES [FIRST_PORT]
set -euo pipefail
bin=$(realpath "$1") level=$2 nodes=$3 port=${4:-17400}
out=$(realpath "$(dirname "$0")")/level$level-nodes$nodes.tar.gz
work=$(mktemp -d)
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

peers=
if ((nodes > 1)); then
	for n in $(seq "$nodes"); do peers+=${peers:+,}$n@127.0.0.1:$((port + 10 + n)); done
fi
for n in $(seq "$nodes"); do
	"$bin" serve --node "$n" --peers "$peers" --data-dir "$n" --listen "127.0.0.1:$((port + n))" \
		--reserve 0 --log-level error >"$work/out$n" &
	pids[n]=$!
done
for n in $(seq "$nodes"); do
	until grep -q ready "$work/out$n"; do
		kill -0 "${pids[n]}"
		sleep 0.1
	done
done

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

if ((level >= 3)); then
	"$bin" topic create purged
	seq -5 999 | "$bin" produce purged --txn purger -q
	sleep 1 # for the marker
	"$bin" topic trim purged --before 5 --purge --wait --yes
	"$bin" topic create jobs
	echo bad | "$bin" produce jobs -q
	"$bin" consume jobs --group team/jobs --until-end --exec false
	"$bin" acl allow --principal alice --group team/jobs --op read
	"$bin" acl allow --principal alice --topic jobs --op read
	"$bin" acl allow --principal alice --topic jobs --op alter-only
	"$bin" topic defaults -c retention=none
	"$bin" topic create due -c leader.rack=east -c kafka.compression.type=lz4
	"$bin" topic create later -c delay.target=due
	echo later | "$bin" produce later -H delay=24h -q
	sleep 1 # for the coordinator to take it
fi

# The first of several nodes crashes, so that the sample also needs recovery.
if ((nodes > 1)); then kill -9 "${pids[1]}"; fi
kill "${pids[@]}" 2>/dev/null || true
wait
pids=()
seq "$nodes" | tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --exclude 'events*' -czf "$out" -T -
