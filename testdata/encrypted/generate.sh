#!/usr/bin/env bash
# Writes the frozen encrypted backup and tiered topic, which client/cli/cluster_keys_test.go restores.
# Generate them once, with the release that introduces feature level 4.
#
#   testdata/encrypted/generate.sh BINARY
set -euo pipefail
bin=$(realpath "$1") out=$(realpath "$(dirname "$0")")
work=$(mktemp -d) pid=
trap 'kill -9 $pid 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
install -m 600 "$out/keys" keys
"$bin" serve --data-dir data --listen 127.0.0.1:0 --http '' --reserve 0 --log-level error \
	--tier-url "file://$work/tier" --store-key-file keys >ready &
pid=$!
until grep -qs ready: ready; do
	kill -0 $pid
	sleep 0.1
done
TERALOG_SERVERS=$(grep -om1 '127.0.0.1:[0-9]*' ready)
export TERALOG_SERVERS

"$bin" topic create orders -c retention.age=none -c tier=on -c index.keys=on -c segment.age=1s -c local.retention.age=1s
printf 'first\nlast\n' | "$bin" produce orders -q
sleep 8 # for the upload and the sweep
"$bin" backup create --to "file://$work/backup"
kill $pid
wait $pid
cp -r backup tier "$out"
