package cli

import (
	"crypto/x509"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func init() { commands["mirror"] = Mirror }

func TestMirror(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	source := os.Getenv("TERALOG_SERVERS")
	s.run("topic create orders", "")
	s.run("produce orders", "one\ntwo\n")
	s = newShell(t)
	create := "mirror create dr --source " + source + " --topics 'orders*, other'"
	shows := func(line, want string) {
		t.Helper()
		if out := strings.Join(strings.Fields(s.run(line, "")), " "); !strings.Contains(out, want) {
			t.Fatalf("%s: %q lacks %q", line, out, want)
		}
	}
	s.fails("mirror create dr", "", exitUsage, "--source")
	s.fails(create+" --rate fast", "", exitUsage, "--rate")
	s.fails(create+" --source-user u", "", exitUsage, "password")
	s.fails("mirror status dr", "", exitNotFound, "no mirror")
	s.fails(create+" --source-mechanism plain", "", exitUsage, "kafka://")
	shows(create+" --dry-run", "SIZE orders 1 2")
	s.run(create+" --rate 10MB/s", "")
	s.run("mirror alter dr --compression zstd", "")
	shows("mirror status dr -o json", "10000000")
	s.run("mirror pause dr", "")
	shows("mirror ls", "dr paused "+source+" orders*,other")
	s.run("mirror resume dr", "")
	shows("mirror accept-gaps dr 1", "accepted the gaps")
	s.fails("mirror accept-gaps dr all", "", exitUsage, "mirror status")
	s.fails("mirror accept-gaps other 1", "", exitNotFound, "no mirror")
	s.fails("mirror promote dr", "", exitUsage, "--yes")
	shows("mirror promote dr --dry-run", "nothing blocks")
	shows("mirror promote dr --dry-run --force -o json", `"losses":`)
	s.fails("mirror promote dr --yes --no-cut", "", exitUsage, "--force")
	shows("mirror promote dr --yes", "TOPIC PARTITION END orders 0 2")
	s.run("produce orders", "three\n")
	shows("mirror verify dr", "orders 0 2 2 0 -")
	s.run("topic trim orders --before 1 --yes", "")
	s.fails("mirror verify dr", "", exitConflict, "differs")
	s.fails("mirror promote dr --yes --topics orders", "", exitUsage, "only a mirror of Kafka")
	s.run("mirror delete dr --yes", "")
	shows("mirror ls -o json", "[]")
}

func TestMirrorWithTLSAndLogin(t *testing.T) {
	testenv.Medium(t)
	dir, ca := t.TempDir(), testca.New(t)
	cert, key := ca.Issue(x509.Certificate{DNSNames: []string{"localhost"}}).Write(dir, "broker")
	roots, password := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o600), testca.Write(t, dir, "password", []byte("correct horse\r\n"), 0o600)
	settings := inproc.Settings("listen=", "tls-listen="+inproc.AnyPort, "tls-cert="+cert, "tls-key="+key,
		"auth=scram", "admin-password-file="+password)
	source := inproc.Start(t, 1, settings).Nodes[0].Config.TLSListen
	login := " --tls-server-name localhost --tls-ca " + roots + " --auth-user admin --auth-password-file " + password
	s := newSecuredShell(t)
	s.run("topic create orders --servers "+source+login, "")
	s.run("produce orders --servers "+source+login, "one\n")
	create := "mirror create dr --topics * --source " + source
	s.fails(create, "", exitUsage, "add --source-tls-ca")
	s.fails(create+" --source-tls", "", exitUsage, "certificate")
	create += strings.NewReplacer(" --auth-", " --source-", " --", " --source-").Replace(login)
	s.fails(create+" --source-user other", "", exitUsage, "UNAUTHENTICATED")
	s.run(create, "")
	s.run("mirror alter dr --rate 1MB", "") // keeps the credentials
	if out := strings.Fields(s.run("mirror promote dr --yes", "")); out[len(out)-1] != "1" {
		t.Fatalf("the copy does not end at offset 1: %v", out)
	}
}

func TestCutOfAPromotedMirror(t *testing.T) {
	m := &wire.MirrorStatus{
		Partitions: []wire.MirrorPartition{{Topic: "new", Forked: true}, {Topic: "orders", End: 7, Forked: true}},
		Cut: wire.MirrorCut{Time: 1500, AgeMillis: 250, Topics: []wire.MirrorCutTopic{
			{Name: "orders", Time: 1500, Delays: 3, CopyEnds: []wire.Offset{9}},
		}},
	}
	const want = `{"time":"1970-01-01T00:00:01.5Z","age_seconds":0.25,"delayed_records":3,"uncovered_topics":["new"],` +
		`"quarantined":[{"topic":"orders","partition":0,"from":7,"to":9}]}`
	if got, err := json.Marshal(describeCut(m)); string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestDrillManual(t *testing.T) {
	testenv.Medium(t)
	page, err := os.ReadFile("../../docs/recover/promotion.md")
	if err != nil {
		t.Fatal(err)
	}
	_, drills, ok := strings.Cut(string(page), "\n## Drills\n")
	if !ok {
		t.Fatal("the page has no section Drills")
	}
	s := newShell(t)
	source := os.Getenv("TERALOG_SERVERS")
	s.run("topic create orders", "")
	s.run("produce orders", "real\n")
	s = newShell(t)
	s.run("mirror create dr --source "+source+" --topics 'orders*,payments'", "")
	s.await("mirror status dr -o json", `"source_end": 1`) // a mirror without topics has no lag either
	for range 2 {
		s.await("mirror status dr -o json", `"lag_records": 0`)
		for line := range strings.SplitSeq(strings.ReplaceAll(drills, "east1:7400", source), "\n") {
			command, ok := strings.CutPrefix(line, "teralog ")
			switch {
			case line == "### End the drill":
				s.run("produce orders", "drill\n")
			case command == "mirror status dr":
				s.await(command+" -o json", `"source_end": 1`)
			case ok:
				s.run(command, "")
			}
		}
		s.prints("consume orders --from start --until-end -o raw", "", "real\n")
	}
	s.run("mirror resume dr --rewind --yes", "")
}
