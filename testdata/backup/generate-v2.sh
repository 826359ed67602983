#!/usr/bin/env bash
# Writes the frozen backup in format 2, which client/cli/backup_test.go restores.
# Generate it once, with the release that introduces feature level 4.
#
#   testdata/backup/generate-v2.sh BINARY
set -euo pipefail
source "$(dirname "$0")/../serve.sh"
(umask 077 && echo 'sample admin password' >admin && echo 'sample shop password' >shop)

start() { serve --auth scram --allow-insecure-auth=true --admin-password-file admin; }
as() { "$bin" "${@:2}" --auth-user "$1" --auth-password-file "$1"; }

start
as admin user create shop --password-file shop
as admin acl allow --principal shop --topic '*' --op read,write
as admin topic create orders -c retention.age=none -c min.insync.replicas=1 -c remote.copy.lag.ms=1000
for value in first damaged last; do echo $value | as shop produce orders -q; done

# A pending record that names its writer, and a copy whose origin only the metadata knows.
as admin topic create pay -c retention.age=none
echo secret | as shop produce pay -q
echo pending | as shop produce pay --delay 300d -q
as admin backup create --to "file://$work/scratch"
as admin backup restore --from "file://$work/scratch" --topics pay=copy --yes
as admin acl deny --principal shop --topic pay --op all

kill $pid
wait $pid
segment=$(grep -rl damaged data/topics/orders)
printf X | dd of="$segment" bs=1 seek="$(grep -abo damaged "$segment" | cut -d: -f1)" conv=notrunc status=none
start
as admin backup create --to "file://$work/sample" --skip-damaged
cp -rT sample "$out/v2"
