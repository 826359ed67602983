#!/usr/bin/env bash
# Writes the frozen encrypted backup and tiered topic, which client/cli/cluster_keys_test.go restores.
# Generate them once, with the release that introduces feature level 4.
#
#   testdata/encrypted/generate.sh BINARY
set -euo pipefail
source "$(dirname "$0")/../serve.sh"
install -m 600 "$out/keys" keys
serve --tier-url "file://$work/tier" --store-key-file keys

"$bin" topic create orders -c retention.age=none -c tier=on -c index.keys=on -c segment.age=1s -c local.retention.age=1s
printf 'first\nlast\n' | "$bin" produce orders -q
sleep 8 # for the upload and the sweep
"$bin" backup create --to "file://$work/backup"
kill $pid
wait $pid
cp -r backup tier "$out"
