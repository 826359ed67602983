package cli

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
)

// topicsWith returns the topics that health names in findings of a kind.
func (s shell) topicsWith(kind string) (names []string) {
	s.t.Helper()
	out, notes, _ := s.try("cluster health -o json", nil)
	var h healthReport
	if err := json.Unmarshal([]byte(out), &h); err != nil {
		s.t.Fatal(err, notes)
	}
	for _, f := range h.Findings {
		if name, _, ok := strings.Cut(f.Cause, "/"); ok && f.Kind == kind {
			names = append(names, name)
		}
	}
	return names
}

func (s shell) awaitTopicsWith(kind string, want ...string) {
	s.t.Helper()
	for began := time.Now(); !slices.Equal(s.topicsWith(kind), want); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			s.t.Fatalf("%s names %v, want %v", kind, s.topicsWith(kind), want)
		}
	}
}

func TestLostSiteRunbook(t *testing.T) {
	testenv.Medium(t)
	page, err := os.ReadFile("../../docs/recover/sites.md")
	if err != nil {
		t.Fatal(err)
	}
	_, runbook, _ := strings.Cut(string(page), "### When a site is lost")
	onOneSite, wayBack, _ := strings.Cut(runbook, "When the site is back")
	c := inproc.Start(t, 5, func(n *inproc.Node) {
		n.Config.Rack = string("aabbw"[n.Config.Node-1])
		n.Config.Witness, n.Config.Audit = n.Config.Rack == "w", true
	})
	t.Setenv("TERALOG_SERVERS", c.Servers()[0])
	s := shell{t}
	s.run("cluster health --exit-when-healthy", "")
	warns := func(line, in string, want bool) {
		t.Helper()
		_, notes, code := s.try(line, strings.NewReader(in))
		if code != 0 || strings.Contains(notes, "`teralog topic alter -r 4 --wait ") != want {
			t.Fatalf("%s: exit %d, %q; want a warning: %t", line, code, notes, want)
		}
	}
	warns("topic create _dlq.g --on 3,4,1", "", false)
	warns("topic defaults -c min.insync.racks=2", "", true)
	warns("topic create orders -r 3 -p 4", "", true)
	warns("topic create own -c min.insync.racks=2", "", false)
	warns("cluster apply -", "[topic spare]\npartitions = 1\n", true)
	warns("topic alter spare -r 3 --wait", "", true)
	warns("topic alter -r 4 --wait spare", "", false)
	s.run("produce orders", "before\n")
	s.run("consume orders --group g --from start --until-end", "")
	warns("topic alter @groups -r 3 --wait", "", true)
	s.run("cluster health --exit-when-healthy", "")
	s.awaitTopicsWith("rack_sole_replica", "@groups", "_dlq.g", "orders")

	c.Nodes[2].Kill()
	c.Nodes[3].Kill()
	s.awaitTopicsWith("rack_min_isr", "@groups", "_dlq.g", "orders")
	var changed []string
	follow := func(text string) {
		for line := range strings.Lines(text) {
			line, ok := strings.CutPrefix(strings.TrimSpace(line), "teralog ")
			command, comment, _ := strings.Cut(line, "# ")
			switch {
			case !ok:
			case command == "cluster health":
				s.fails(command, "", 10, "")
				s.awaitTopicsWith("under_min_racks", "own")
			case strings.Contains(command, "TOPIC"):
				topics := changed
				if kind, _, found := strings.Cut(comment, ":"); found {
					topics = s.topicsWith(kind)
					changed = append(changed, topics...)
				}
				for _, name := range topics {
					s.run(strings.Replace(command, "TOPIC", name, 1), "")
				}
			default:
				s.run(command, "")
			}
		}
	}
	follow(onOneSite)
	for _, target := range []string{"orders -p 0", "orders -p 1", "orders -p 2", "orders -p 3", "own", "spare", "_dlq.g"} {
		s.run("produce "+target, "after\n")
	}
	s.prints("consume orders --group g --until-end -o raw", "", strings.Repeat("after\n", 4))

	if err := inproc.Restart(c.Nodes[2:4]...); err != nil {
		t.Fatal(err)
	}
	follow(wayBack)
	s.run("produce orders", "back\n")
	s.prints("consume orders --group g --until-end -o raw", "", "back\n")
	s.awaitTopicsWith("rack_records")
}
