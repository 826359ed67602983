#!/usr/bin/env bash
# Writes the frozen backup in format 3, which client/cli/samples_test.go restores.
# Generate it once, with the release that introduces feature level 5.
#
#   testdata/backup/generate-v3.sh BINARY
set -euo pipefail
source "$(dirname "$0")/../serve.sh"
serve

"$bin" topic create orders -c retention.age=none
printf 'first\nlast\n' | "$bin" produce orders -q
"$bin" consume orders --group billing --from start -n 1 >/dev/null

# A cancellation by key is what needs format 3.
"$bin" topic create timeouts -c retention.age=none
echo kept | "$bin" produce timeouts -k kept --delay 300d -q
echo cancelled | "$bin" produce timeouts -k cancelled --delay 300d -q
"$bin" delay cancel --topic timeouts --key cancelled

# A strict queue whose dead letter blocks the key a.
"$bin" topic create steps -c retention.age=none
"$bin" group alter strict -c share.order=strict -c share.auto.offset.reset=earliest
printf 'a:a1\na:a2\na:a3\nb:b1\n' | "$bin" produce steps -K : -q
"$bin" consume steps -g strict --until-end --permanent-exit 65 --exec '[ "$(cat)" != a2 ] || exit 65'
"$bin" topic alter _dlq.strict -c retention.age=none

"$bin" backup create --to "file://$work/sample"
cp -rT sample "$out/v3"
