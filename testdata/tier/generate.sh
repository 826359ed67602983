#!/usr/bin/env bash
# Writes a frozen, unencrypted tiered topic, which client/cli/samples_test.go restores.
# Generate a level's objects once, with the release that introduces the level.
#
#   testdata/tier/generate.sh BINARY LEVEL
set -euo pipefail
source "$(dirname "$0")/../serve.sh"
serve --tier-url "file://$work/tier"

settings=(-c retention.age=none -c tier=on -c segment.age=1s -c local.retention.age=1s)
(($2 < 4)) || settings+=(-c index.keys=on)
"$bin" topic create orders "${settings[@]}"
printf 'a:first\nb:second\n' | "$bin" produce orders -K : -z zstd -q
sleep 3 # for another segment
echo a:aborted | "$bin" produce orders -K : --txn writer --abort -q
echo a:last | "$bin" produce orders -K : --txn writer -q
sleep 15 # for the uploads and the sweep
kill "$pid"
wait "$pid"
cp -rT tier "$out/level$2"
