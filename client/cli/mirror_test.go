package cli

import (
	"os"
	"strings"
	"testing"
)

func init() { commands["mirror"] = Mirror }

func TestMirror(t *testing.T) {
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
	s.run(create+" --rate 10MB/s", "")
	s.run("mirror alter dr --compression zstd", "")
	shows("mirror status dr -o json", "10000000")
	s.run("mirror pause dr", "")
	shows("mirror ls", "dr paused "+source+" orders*,other")
	s.run("mirror resume dr", "")
	s.fails("mirror promote dr", "", exitUsage, "--yes")
	shows("mirror promote dr --yes", "TOPIC PARTITION END orders 0 2")
	s.run("produce orders", "three\n")
	s.run("mirror delete dr --yes", "")
	shows("mirror ls -o json", "[]")
}
