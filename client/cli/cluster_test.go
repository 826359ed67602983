package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
)

func init() {
	commands["cluster"], commands["node"], commands["partition"], commands["quota"] = Cluster, Node, Partition, Quota
}

// newClusterShell starts three brokers with two directories each.
func newClusterShell(t *testing.T) (s shell, stop func(node int)) {
	c := inproc.Start(t, 3, func(n *inproc.Node) { n.Config.DataDirs = []string{"a", "b"} })
	stop = func(node int) {
		if err := c.Nodes[node-1].Stop(); err != nil {
			t.Error(err)
		}
	}
	t.Setenv("TERALOG_SERVERS", strings.Join(c.Servers(), ","))
	s = shell{t}
	s.run("cluster health --exit-when-healthy", "")
	return s, stop
}

// shows runs a command whose output, with white space collapsed, must contain want.
func (s shell) shows(line, want string) {
	s.t.Helper()
	out := s.run(line, "")
	s.t.Logf("$ teralog %s\n%s", line, out)
	if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		s.t.Fatalf("%s does not print %q", line, want)
	}
}

func TestClusterCommands(t *testing.T) {
	testenv.Medium(t)
	s, stop := newClusterShell(t)
	s.shows("cluster upgrade", "already at feature level 7")
	s.shows("cluster voters", "the voters are 1,2,3")
	s.fails("cluster voters --remove 9", "", exitNotFound, "no node 9")
	s.fails("topic create t -r 4", "", exitUsage, "number of brokers, which is 3")
	s.fails("topic create t -r 1 -c min.insync.replicas=2", "", exitUsage, "above the replication factor")
	s.run("topic create t -r 1", "")
	s.run("produce t", "a\nb\nc\n")
	s.shows("cluster health", "topic alter t -r 3")
	s.shows("partition move t/0 --to 3 --wait --throttle 10MB/s", "done")
	s.shows("partition move t 0 --dir b --wait", "done")
	s.shows("cluster throttle", "9.5MiB/s")
	s.shows("topic alter t -r 3 --wait", "altered")
	s.fails("partition move t/0 --to 1", "", exitUsage, "one node for each")
	s.fails("partition move t/7 --to 1", "", exitNotFound, "partitions 0 to 0")
	s.shows("partition move t -p 0 --to '[1, 2, 3]' -o json", `"bytes_left": 0`)
	s.shows("topic describe t -o json", `"replicas": [ 1, 2, 3 ], "isr": [`)
	s.shows("cluster health --without-node 3", "quorum kept: 2 of 3 voters left")
	s.fails("cluster health --without-node 2,3", "", exitUnhealthy, "")
	s.fails("cluster health --without-node x", "", exitUsage, "not a node number")
	s.shows("partition transfer-leader t/0 --to 2", "node 2 leads t/0")
	s.fails("partition recover t/0 --unsafe --yes", "", exitUsage, "needs no election")
	s.shows("node drain 2", "now leads 0")
	s.shows("node ls --dirs", "drained")
	s.run("node undrain 2", "")
	s.shows("partition describe t/0", "2 leader 3")
	s.fails("node decommission 3 --yes", "", exitUsage, "no other node can take one")
	s.fails("node drain 9", "", exitNotFound, "no node 9")
	s.shows("cluster rebalance --dry-run --measure 0", "nothing to move")
	s.shows("cluster rebalance --dry-run --measure 100ms -o json", `"traffic_measured": true`)
	s.fails("cluster rebalance --measure 1m", "", exitUsage, "100ms to 10s")
	s.prints("consume t --until-end -o raw", "", "a\nb\nc\n")

	s.run("topic create lone -r 1", "")
	s.run("partition move lone/0 --to 3 --wait", "")
	stop(3)
	if out := s.fails("cluster health", "", exitUnhealthy, ""); !strings.Contains(out, "node 3 is down") || !strings.Contains(out, "1 offline") {
		t.Fatalf("health prints\n%s", out)
	}
	s.shows("cluster health --ignore broker_down,partitions_offline --ignore under_min_isr,under_replicated", "run teralog node ls")
	s.fails("partition skip-damage t/0 --yes", "", exitUsage, "not a coordinator's log")
	s.shows("partition ls --unhealthy", "t 0 under-replicated")
	s.shows("topic describe lone", "unknown unknown unknown unknown unknown unknown 3")
	s.shows("topic delete lone --dry-run", "unknown records")
	s.shows("partition move lone/0 --to 1", "started")
	s.shows("cluster moves", "partitions moving: 1, left: unknown")
	s.shows("cluster moves --cancel", "moves cancelled: 1")
}

func TestTopicChanges(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t -c protected=true", "")
	s.run("produce t", "a\nb\nc\n")
	s.fails("topic trim t --before 4 --yes", "", exitConflict, "nothing was trimmed")
	s.shows("topic trim t --before end --dry-run", "would delete 3 records")
	s.shows("topic trim t --before 2020-01-01 --yes", "deleted 0 records")
	s.fails("topic trim t --before 1 --wait --yes", "", exitUsage, "--wait needs --purge")
	s.shows("topic trim t --before 1 --yes", "deleted 1 records")
	s.shows("topic trim t --before 0 --purge --wait --yes", "deleted 0 records")
	s.fails("topic delete t --yes", "", exitUsage, "protected")
	s.fails("topic alter nope -c flush=sync", "", exitNotFound, "does not exist")
	s.fails("topic alter t -c flush=sync -c retension.age=1d", "", exitUsage, `did you mean "retention.age"`)
	s.run("topic alter t --unset protected -c trash.period=1h -c retention.ms=172800000", "")
	s.shows("topic describe t", "retention.age 2d")
	s.fails("topic add-partitions t -p 1", "", exitUsage, "must be above")
	s.shows("topic add-partitions t -p 2", "now has 2")
	s.shows("topic delete t --yes", "stays in the trash")
	s.fails("topic describe t", "", exitNotFound, "topic ls")
	s.shows("topic trash -o json", `"name": "t"`)
	s.run("topic undelete t", "")
	s.prints("consume t --until-end -o raw", "", "b\nc\n")
	s.run("topic delete t --yes", "")
	s.fails("topic create t", "", exitConflict, "topic purge t")
	s.run("topic purge t --yes", "")
	s.fails("topic undelete t", "", exitNotFound, "not in the trash")
	s.run("topic create t", "")
}

func TestMoveMeter(t *testing.T) {
	var m moveMeter
	for second, left := range []int64{12 << 20, 10 << 20, 8 << 20} {
		m.sample(time.Unix(int64(second), 0), left)
	}
	if got, want := m.line(2), fmt.Sprint("partitions moving: 2, left: 8.0MiB, rate: 2.0MiB/s, time remaining: ", 5*time.Second); got != want {
		t.Fatalf("%q, want %q", got, want)
	}
}

func TestDefaultsPlacementAndClientLimits(t *testing.T) {
	testenv.Medium(t)
	s, _ := newClusterShell(t)
	s.fails("topic create t -p 3 --on 1", "", exitUsage, "given for 1 partitions")
	s.shows("topic create t --on 3,1 --on 2,3 -c kafka.preallocate=true", "with 2 partitions")
	s.run("topic add-partitions t -p 3 --on 1,2", "")
	s.fails("topic defaults -c pool=ssd", "", exitUsage, "no cluster default")
	s.run("topic defaults -c retention=30d", "")
	s.shows("topic defaults", "retention.age 30d")
	s.outputHas("topic describe t", "30d", "true (no effect)", " 3,1 ", " 2,3 ", " 1,2 ")

	s.fails("cluster throttle 1MiB --node 9", "", exitUsage, "not a member")
	s.shows("cluster throttle 1MiB --node 2", "not throttled except on node 2: 1.0MiB/s")
	s.prints("cluster throttle none --node 2", "", "moves are not throttled\n")

	s.fails("quota set-client --fetch-bytes 1", "", exitUsage, "give --user or --client")
	s.run("quota set-client --user * --client etl --fetch-bytes 1KiB --produce-bytes 2KiB", "")
	s.run("quota set-client --user * --client etl --fetch-bytes none", "")
	s.shows("quota clients", "VALUE * etl producer_byte_rate 2048")
}
