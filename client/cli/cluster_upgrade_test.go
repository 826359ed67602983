package cli

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/inproc"
)

func TestUpgradeListsWhatChanges(t *testing.T) {
	s := newShell(t, func(n *inproc.Node) {
		n.Adapt = func(_ *broker.Config, env *broker.Env) { env.Level = feature.SafeTopicDefaults - 1 }
	})
	s.run("topic create plain", "")
	s.run("topic create table -c cleanup.policy=compact -c flush=sync -c time.max.ahead=none", "")
	s.run("topic create pinned -c flush=async -c retention.age=90d -c time.type=append", "")
	s.run("group alter jobs -c share.order=key -c share.auto.offset.reset=earliest", "")
	s.run("produce plain", "job")
	s.run("consume plain -g jobs -n 1", "")

	_, notes, code := s.try("cluster upgrade --dry-run", strings.NewReader(""))
	want := []string{
		"(flush=sync): plain",
		"--unset flush`: pinned",
		"Records that a group or queue has not read will be kept for up to seven more days: plain",
		"Tombstones that a group or queue has not read will be kept for up to seven more days: table",
		"expired records go sooner: plain",
		"(time.max.ahead): plain",
		"(compaction.repartition): table",
		"-r 3`: pinned, plain, table",
		"a notice for deleted records: jobs",
	}
	lines := strings.Split(strings.TrimSpace(notes), "\n")
	if code != 0 || len(lines) != len(want) {
		t.Fatalf("exit %d:\n%s", code, notes)
	}
	for i, line := range lines {
		if !strings.HasSuffix(line, want[i]) {
			t.Errorf("got %q, want it to end in %q", line, want[i])
		}
	}
	s.run("topic defaults -c flush=async", "") // after which --unset would change nothing
	if _, notes, _ := s.try("cluster upgrade --dry-run", strings.NewReader("")); strings.Contains(notes, "flush") {
		t.Errorf("with a default of the user's:\n%s", notes)
	}
	s.prints("cluster upgrade", "", "raised the feature level from 6 to 7\n") // a script is not asked
}

func TestClusterFileAddsNoPartitionsToACompactedTopic(t *testing.T) {
	s := newShell(t)
	s.run("topic create table -c cleanup.policy=compact", "")
	s.run("produce table -k k", "v")
	const file = "[topic other]\n[topic table]\ncleanup.policy = compact\npartitions = 2\n"
	for _, flag := range []string{" --dry-run", ""} {
		s.fails("cluster apply -"+flag, file, exitUsage, "compaction.repartition=allow")
	}
	s.fails("topic describe other", "", exitNotFound, "UNKNOWN_TOPIC")
	s.run("cluster apply -", file+"compaction.repartition = allow\n")
	s.outputHas("cluster export", "partitions = 2")
}
