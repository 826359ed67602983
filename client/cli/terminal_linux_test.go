package cli

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

func TestJSONIsUnquotedOnlyAtATerminal(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t -k k", `{"a":1}`)
	s.fails("consume t -g g -n 1 --exec false", "", exitPartly, "dead letters")
	user, terminal := openTerminal(t)
	screen := bufio.NewReader(user)
	for _, line := range []string{"consume t -e", "consume t -e --key k", "dlq peek g"} {
		s.outputHas(line, `"{\"a\":1}"`)
		args := split(line)
		if err := commands[args[0]](t.Context(), args[1:], nil, terminal, io.Discard); err != nil {
			t.Fatal(err)
		}
		if got, err := screen.ReadString('\n'); !strings.Contains(got, "\t"+`{"a":1}`) {
			t.Errorf("%s shows %q, %v", line, got, err)
		}
	}
}

func TestGrowthOfACompactedTopicAsksFirst(t *testing.T) {
	s := newShell(t)
	s.run("topic create plain", "")
	s.run("topic create t -c cleanup.policy=compact", "")
	s.run("produce plain -k k", "v")
	s.run("produce t -k k", "v")
	f := func(args, answer string, asks bool, want int) {
		t.Helper()
		user, terminal := openTerminal(t)
		io.WriteString(user, answer+"\n")
		_, notes, code := s.try("topic add-partitions "+args, terminal)
		if code != want || strings.Contains(notes, "to confirm") != asks {
			t.Errorf("%s: exit %d, %q", args, code, notes)
		}
	}
	f("plain -p 2", "no", false, 0)
	f("t -p 2 --yes", "no", false, exitUsage)
	s.run("topic alter t -c compaction.repartition=allow", "")
	f("t -p 1", "no", false, exitUsage)
	f("t -p 2 --dry-run", "no", false, 0)
	f("t -p 2", "no", true, 1)
	f("t -p 2", "yes", true, 0) // would fail if the topic had grown already
	f("t -p 3 --yes", "no", false, 0)
	s.warns("topic add-partitions t -p 4", "warning: Because t is compacted") // a script goes on
}
