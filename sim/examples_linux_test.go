package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// examplesElsewhere names the pages whose first example needs more than a local cluster,
// with what covers it instead.
var examplesElsewhere = map[string]string{
	"tutorial.md":     "kafkaclients.TestTutorial",
	"README.md":       "kafkaclients.TestOrderServices",
	"clients.md":      "kafkaclients.TestClientSettings",
	"schemas.md":      "kafkaclients.TestSchemaRegistry",
	"recovery.md":     "TestRunbooks",
	"backups.md":      "cli.TestBackupManual",
	"security.md":     "bench.TestSecurityManual",
	"tls.md":          "the same settings as flags, in bench.TestSecurityManual",
	"mirroring.md":    "teralog sim site-loss",
	"promotion.md":    "teralog sim site-loss, and cli.TestDrillManual",
	"listeners.md":    "the tests of broker/config_kafka.go, which have certificates",
	"from-kafka.md":   "sim/kafkaclients",
	"deployment.md":   "deploy/test/systemd.sh",
	"kubernetes.md":   "deploy/test/kubernetes.sh",
	"capacity.md":     "bench's tests of the plan",
	"promises.md":     "TestGuaranteesNameTheirTests",
	"architecture.md": "TestArchitectureNamesEveryPackage",
	"contributing.md": ".ci/run",
	"write-path.md":   "the tests of repl",
}

// exampleScript takes the folder of the binary, the index's example and a page's. It also
// provides the data directory of a stopped broker, as copy.
const exampleScript = `
PATH=%s:$PATH
cd "$TMPDIR"
serve() { teralog serve --data-dir "$@" >$1.log 2>&1 & pids="$pids $!"; }
ready() { for dir; do until grep -s ready: $dir.log; do sleep 0.05; done; done; }
prepare() {
%s}

export TERALOG_SERVERS=127.0.0.1:7400
serve copy --listen $TERALOG_SERVERS
ready copy
prepare
kill $pids; wait $pids; pids=

all="--peers 1@127.0.0.1:7411,2@127.0.0.1:7412,3@127.0.0.1:7413 --audit=true --tier-url file://$PWD/store"
mkdir store
serve a $all --node 1 --rack a --listen 127.0.0.1:7401 --http 127.0.0.1:7480 --http-actions local --http-records local
serve b $all --node 2 --rack b --listen 127.0.0.1:7402
serve c $all --node 3 --rack c --listen 127.0.0.1:7403
ready a b c
TERALOG_SERVERS=127.0.0.1:7401
prepare
teralog cluster health --exit-when-healthy
curl() { command curl --fail --noproxy '*' "$@"; }
%s
kill -9 $pids; wait $pids || true
`

// TestOpeningExamples runs the first example of each page against a cluster of its own.
// TestManualExamples covers those in Go.
func TestOpeningExamples(t *testing.T) {
	if os.Getenv("TERALOG_TEST_RUNBOOKS") == "" {
		t.Skip("builds the binary and starts brokers; set TERALOG_TEST_RUNBOOKS")
	}
	bin := t.TempDir()
	runScript(t, "go build -o "+bin+"/teralog .")
	prepare := markdownFence.FindStringSubmatch(readPage(t, "../docs/README.md"))[2]
	pages, _ := filepath.Glob("../docs/*/*.md")
	for _, page := range pages {
		name := filepath.Base(page)
		if examplesElsewhere[name] != "" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			opening, _, _ := strings.Cut(readPage(t, page), "\n## ")
			block := markdownFence.FindStringSubmatch(opening)
			switch {
			case block == nil:
				if folder := filepath.Base(filepath.Dir(page)); folder != "reference" && folder != "contribute" {
					t.Error("the page has no example before its first heading")
				}
			case block[1] == "sh":
				runScript(t, fmt.Sprintf(exampleScript, bin, prepare, block[2]))
			case block[1] == "ini":
				runScript(t, fmt.Sprintf("cd $TMPDIR; cat >conf <<'END'\n%sEND\n%s/teralog config check conf", block[2], bin))
			}
		})
	}
}
