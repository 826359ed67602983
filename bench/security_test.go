package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testkit/launch"
)

// manualScript surrounds the two blocks of security.md with a wait and with checks.
const manualScript = `
: > ready
{
%s
} >> ready
until [ $(grep -c ready: ready) = 3 ]; do [ $(jobs -rp | wc -l) = 3 ]; sleep 0.1; done
%s
openssl verify -x509_strict -CAfile cluster/ca.crt cluster/node1/tls.crt
refused() { status=0; "$@" || status=$?; [ $status = 5 ]; }
[ "$(teralog consume orders --until-end -o raw)" = hello ]
refused teralog consume orders --until-end --auth-user shop --auth-password-file shop.password
refused teralog topic create other --auth-user admin --auth-password-file shop.password
`

// TestSecurityManual runs the commands of docs/secure/security.md, on free ports.
func TestSecurityManual(t *testing.T) {
	blocks := shellBlocks(t, "security.md")
	if out := runManual(t, fmt.Sprintf(manualScript, blocks[0], blocks[1])); !bytes.Contains(out, []byte("quota.set")) {
		t.Fatalf("the audit trail lacks the quota: %s", out)
	}
}

// caScript surrounds the blocks of tls.md that issue, renew and replace. A host is a folder
// under hosts. Broker b restarts after each reload, so that it meets the others in every state.
//
// Two producers write all the while. One connects anew for each record, with the files that its
// host has then. The other keeps its first files, and its connection to the leader a.
const caScript = `
teralog cluster init --dir cluster --hosts localhost,127.0.0.1,localhost --client-certs
export TERALOG_CLIENT_PROFILES=$PWD/cluster/profiles.json
%s
mkdir hosts
cp -r cluster/node1 hosts/a; cp -r cluster/node2 hosts/b; cp -r cluster/node3 hosts/c
cp -r cluster/clients/shop hosts/app; cp -r hosts/app old
declare -A pid
start() { teralog serve --config hosts/$1/teralog.conf >> node$1.log 2>&1 3>&- & pid[$1]=$!; }
lines() { grep -c "$2" $1 || true; }
await() { until [ $(lines "$1" "$2") -gt $3 ]; do [ ! -e failed ] && kill -0 ${pid[a]} && kill -0 ${pid[b]} && kill -0 ${pid[c]} || exit 1; sleep 0.05; done; }
scp() { for file in "${@:1:$#-1}"; do to=hosts/${!#}; to=${to%%%%:*}; cp $file $to/new; mv $to/new $to/${file##*/}; done; }
ssh() {
	if [ $1 != app ]; then
		n=$(lines node$1.log 'certificate loaded'); kill -HUP ${pid[$1]}; await node$1.log 'certificate loaded' $n
	fi
	if [ $1 = b ]; then
		n=$(lines nodeb.log ready:); kill ${pid[b]}; wait ${pid[b]}; start b; await nodeb.log ready: $n
	fi
	echo $1 >> sent; echo $1 >&3
	await acked . $(($(lines acked .) + 1))
}
as() { teralog "${@:2}" --tls-ca $1/ca.crt --tls-cert $1/tls.crt --tls-key $1/tls.key --auth-user '' --auth-password-file ''; }

for host in a b c; do start $host; done
for host in a b c; do await node$host.log ready: 0; done
teralog topic create fresh -p 1; teralog topic create lasting -p 1
teralog partition transfer-leader lasting/0 --to 1
teralog acl allow --principal shop --topic '*' --op write
: > acked; mkfifo pipe
as old produce lasting < pipe & lasting=$!
(until [ -e stop ]; do n=$(($(lines acked .) + 1)); echo $n | as hosts/app produce fresh -q || { touch failed; exit 1; }; echo $n >> acked; done) & fresh=$!
exec 3> pipe

%s
%s
touch stop; exec 3>&-; wait $fresh; wait $lasting
teralog consume fresh --from start --until-end -o raw | cmp - acked
teralog consume lasting --from start --until-end -o raw | cmp - sent
[ $(lines sent .) = 16 ]
[ $(lines hosts/a/ca.crt BEGIN) = 1 ]
cp cluster/ca.crt old/ca.crt
if echo x | as old produce fresh --request-timeout 1s; then exit 1; fi

chmod 644 hosts/c/tls.key; kill -HUP ${pid[c]}; await nodec.log 'cannot load the new certificate' 0
teralog cluster health | grep certificate_refused
`

// TestSecurityManualReplacesCA runs the commands of docs/secure/tls.md.
func TestSecurityManualReplacesCA(t *testing.T) {
	blocks := shellBlocks(t, "tls.md")
	runManual(t, fmt.Sprintf(caScript, blocks[1], blocks[2], blocks[3]))
}

// successorsScript replaces each first broker. Then one more joins, and one is lost and starts empty.
const successorsScript = `
teralog cluster init --dir first --hosts localhost,localhost,localhost
mv first cluster
export TERALOG_CLIENT_PROFILES=$PWD/cluster/profiles.json
declare -A pid
start() { teralog serve --config cluster/node$1/teralog.conf > node$1.log 2>&1 & pid[$1]=$!; }
ready() { until grep -qs ready: node$1.log; do kill -0 ${pid[$1]}; sleep 0.05; done; }
healthy() { teralog cluster health --exit-when-healthy --deadline 90s > health; [ $(grep -c ^status health) = 1 ]; }
for n in 1 2 3; do start $n; done
healthy
teralog topic create orders -p 2
echo hello | teralog produce orders
for n in 4 5 6; do
	teralog node init --dir cluster --host localhost
	start $n; ready $n
	teralog node decommission $((n - 3)) --yes --wait
	wait ${pid[$((n - 3))]}
	teralog node forget $((n - 3)) --dir cluster
done
teralog node init --dir cluster --host localhost
start 7; ready 7; healthy
kill -9 ${pid[4]}; wait ${pid[4]} || true
rm -r cluster/node4/data node4.log
teralog node init --dir cluster --node 4 --replace
start 4; ready 4; healthy
for n in 4 5 6 7; do kill ${pid[$n]}; done; wait
for n in 4 5 6 7; do start $n; done
healthy
[ "$(teralog consume orders --from start --until-end -o raw)" = hello ]
`

func TestSecurityClusterOutlivesItsFirstBrokers(t *testing.T) {
	runManual(t, successorsScript)
}

func shellBlocks(t *testing.T, name string) (blocks []string) {
	page, err := os.ReadFile("../docs/secure/" + name)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1) {
		blocks = append(blocks, string(match[1]))
	}
	return blocks
}

// freePorts returns the first of n consecutive ports that are free.
func freePorts(n int) (first int) {
	for run := 0; run < n; {
		_, text, _ := strings.Cut(launch.Address(0, 1), ":")
		if port, _ := strconv.Atoi(text); port == first+run {
			run++
		} else {
			first, run = port, 1
		}
	}
	return first
}

// runManual runs a script in an empty directory, with up to seven brokers on free ports.
func runManual(t *testing.T, script string) []byte {
	binary := os.Getenv("TERALOG_TEST_BINARY")
	if binary == "" {
		t.Skip("set TERALOG_TEST_BINARY to the absolute path of teralog; needs bash and OpenSSL 3")
	}
	dir, port := t.TempDir(), freePorts(28)
	if err := os.Symlink(binary, filepath.Join(dir, "teralog")); err != nil {
		t.Fatal(err)
	}
	script = strings.NewReplacer(
		"teralog cluster init", fmt.Sprintf("teralog cluster init --port %d --peer-port %d --http-port %d", port, port+7, port+14),
		"--kafka-port 9092", fmt.Sprint("--kafka-port ", port+21),
		"teralog serve", "teralog serve --reserve 0",
	).Replace(script)
	const onExit = `trap 'status=$?; set +e; kill -9 $(jobs -p); wait; [ $status = 0 ] || tail node?.log; exit $status' EXIT`
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-euc", onExit+script)
	shell.Dir, shell.Env = dir, []string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return out
}
