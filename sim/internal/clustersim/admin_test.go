package clustersim

import (
	"flag"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/teralog/teralog/coord"
	tasks "github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var (
	adminSeeds = flag.Uint64("admin-seeds", 1, "how many seeds TestAdminSeeds runs")
	firstAdmin = flag.Uint64("first-admin-seed", 0, "the first of those")
	onlyErase  = flag.Bool("admin-erasing", false, "make erasures frequent in all of those")
	adminTrace = flag.Bool("admin-trace", false, "print the events of TestAdminSeeds")
)

// With -v it prints in how many seeds each command has reached each kind of topic.
func TestAdminSeeds(t *testing.T) {
	testenv.Medium(t)
	run, atOnce := runAdmin, runtime.GOMAXPROCS(0)
	if *onlyErase {
		run = runErasures
	}
	var trace io.Writer
	if *adminTrace {
		trace, atOnce = t.Output(), 1
	}
	var mu sync.Mutex
	seen := map[string]int{}
	_ = tasks.Limited(int(*adminSeeds), atOnce, func(i int) error { // a violation does not end the other seeds
		seed := *firstAdmin + uint64(i)
		r := run(seed, trace)
		if r.Violation != "" {
			t.Errorf("%v\nrun it again with -first-admin-seed %d -admin-trace", r.Err(), seed)
		}
		mu.Lock()
		defer mu.Unlock()
		for event := range r.Seen {
			seen[event]++
		}
		return nil
	})
	table := tabwriter.NewWriter(t.Output(), 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "active site/standby")
	for _, k := range topicKinds {
		fmt.Fprint(table, "\t", k.label)
	}
	commands := []string{"restore a cluster"}
	for _, cmd := range adminCommands {
		commands = append(commands, cmd.name)
	}
	for _, name := range commands {
		fmt.Fprint(table, "\n", name)
		total := 0
		for _, k := range topicKinds {
			active, standby := seen[adminEvent(name, k.label)], seen[adminEvent(name, k.label+" in the standby")]
			total += active + standby
			fmt.Fprintf(table, "\t%d/%d", active, standby)
		}
		if total == 0 && *adminSeeds >= 100 {
			t.Errorf("no seed has reached the command: %s", name)
		}
	}
	fmt.Fprintln(table)
	if testing.Verbose() {
		table.Flush()
	}
}

// adminScript gives chosen commands in place of random ones, after five seconds of writes. All checks apply.
func adminScript(t *testing.T, plan adminPlan, commands func(a *admin)) {
	t.Helper()
	a := newAdmin(1, nil, plan)
	r := a.play(func() {
		a.pass(5 * time.Second)
		commands(a)
	})
	if r.Violation != "" {
		t.Fatal(r.Last)
	}
}

// must gives a command that has to be carried out.
func (a *admin) must(command string, site *cluster, topic string) {
	i := slices.IndexFunc(adminCommands, func(cmd adminCommand) bool { return cmd.name == command })
	if !a.give(adminCommands[i], site, kindOf(topic)) {
		a.Violate("%s of %s was not carried out", command, topic)
	}
}

func (a *admin) findings(site *cluster) (kinds []string) {
	resp := new(wire.HealthResponse)
	site.expect(site.newClient().ask(new(wire.HealthRequest), resp))
	for _, f := range resp.Findings {
		if f.Kind != "journal_full" { // some seeds have a journal of a few pages, so that it fills
			kinds = append(kinds, f.Kind)
		}
	}
	return kinds
}

func TestTimeOutsArriveAfterTheirDelayTopicIsDeleted(t *testing.T) {
	testenv.Medium(t)
	for _, command := range []string{"delete to the trash", "delete"} {
		adminScript(t, adminPlan{distant: true}, func(a *admin) { a.must(command, a.active, delayTopic) })
	}
}

func TestDeletionOfADelayTopicWaitsForAFailover(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{distant: true}, func(a *admin) {
		site := a.active
		controller := site.node(wire.NodeID(site.nodes[0].process.b.Quorum().Leader.ID))
		shard := site.shardOf(coord.DelaysTopic, wire.PartitionID{Topic: site.image.Topic(targetTopic).ID}.String())
		coordinator := site.node(controller.id%3 + 1)
		a.command(site, &wire.AlterClusterRequest{Request: site.newID(), Action: wire.ClusterTransferLeader, Partition: shard, Node: coordinator.id})
		a.pass(4 * time.Second)
		a.clients.pause()
		coordinator.crash(false)
		a.removing(site, func() bool {
			req := &wire.DeleteTopicRequest{Request: site.newID(), ID: site.image.Topic(delayTopic).ID}
			site.await("the deletion has no response", func(done func()) {
				site.newClient().call(controller.id, req, new(wire.DeleteTopicResponse), func(err error) {
					site.expect(err)
					done()
				})
			})
			return true
		})
	})
}

func TestPromotionTakesTheBatchOfADelayTopicThatItMayNotSeal(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{distant: true, withheld: true, standby: true}, func(a *admin) {
		a.pass(6 * time.Second)
		a.clients.pause()
		a.pass(500 * time.Millisecond)
		a.switchSites()
	})
}

func TestCopiesReturnWritableFromTheTrashAfterAPromotion(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{standby: true}, func(a *admin) {
		names := []string{plainTopic, compactedTopic, tieredTopic, queueTopic}
		for _, name := range names {
			a.must("delete", a.active, name)
			a.must("delete to the trash", a.standby, name)
		}
		a.switchSites()
		for _, name := range names {
			a.must("undelete", a.active, name)
			a.checkWrite(a.active, name)
		}
	})
}

func TestRestoreOfAStandbyOpensItsDelayTopic(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{standby: true}, func(a *admin) {
		a.must("back up", a.standby, delayTopic)
		a.must("restore a topic", a.standby, delayTopic)
	})
}

func TestNothingWaitsForATopicInTheTrash(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{strict: true}, func(a *admin) {
		a.pass(10 * time.Second) // for keys that wait behind dead letters
		for _, name := range []string{delayTopic, targetTopic, queueTopic} {
			a.must("delete to the trash", a.active, name)
		}
		a.active.faults.heal() // of the object store
		a.pass(2 * quietTime)
		if found := slices.DeleteFunc(a.findings(a.active), func(kind string) bool { return kind == "configuration" }); len(found) > 0 {
			a.Violate("health reports %s", strings.Join(found, ", "))
		}
	})
}

func TestDeadLettersAreMirroredWithoutTheirRetryTopic(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{standby: true}, func(a *admin) {
		a.pass(10 * time.Second)
		a.clients.pause()
		a.pass(2 * time.Second) // so that no further letter brings the retry topic back
		for _, site := range a.sites() {
			a.must("delete", site, retryTopic)
		}
		a.must("delete", a.standby, letterTopic)
		a.switchSites()
	})
}

func TestHealthNamesASealedDelayTopicWithAnOpenTarget(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{standby: true}, func(a *admin) {
		for _, sealed := range []bool{true, false} {
			a.setSealed(delayTopic, sealed)
			for _, site := range a.sites() { // in the standby it is sealed as long as its target is a copy
				if got := slices.Contains(a.findings(site), "delay_topic_sealed"); got != (sealed && site == a.active) {
					a.Violate("sealed: %v; reported%s: %v", sealed, a.where(site), got)
				}
			}
		}
	})
}

// No failback replaces the queue of the old source, so the advice of its health check has to work there.
func TestOldSourceReportsStuckLettersUntilItsAdviceIsFollowed(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{standby: true, strict: true}, func(a *admin) {
		a.must("delete to the trash", a.active, letterTopic)
		a.pass(3 * time.Second)
		a.must("promote", a.standby, queueTopic)
		a.must("delete to the trash", a.active, queueTopic)
		a.pass(15 * time.Second)
		if got := a.findings(a.standby); !slices.Contains(got, "dead_letters_stuck") {
			a.Violate("the old source reports only %v", got)
		}
	})
}
