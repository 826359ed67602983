package clustersim

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func runErasures(seed uint64, trace io.Writer) world.Report { return playAdmin(seed, trace, true) }

// mustErase starts an erasure, and returns before its search for copies.
func (a *admin) mustErase(topic string) *adminErasure {
	e := a.startErasure(topic)
	if e == nil {
		a.Violate("nothing of %s was erased", topic)
		return new(adminErasure)
	}
	return e
}

// The controller dates the erasure, searches for its copies, and stamps some of those.
func TestErasureWithAWrongClockOnTheController(t *testing.T) {
	testenv.Medium(t)
	for _, skew := range []time.Duration{-16 * 24 * time.Hour, 16 * 24 * time.Hour} {
		adminScript(t, adminPlan{erasing: true, strict: true, distant: true}, func(a *admin) {
			site := a.active
			wrong := site.node(wire.NodeID(site.nodes[0].process.b.Quorum().Leader.ID))
			wrong.skew, site.faults.wrongClock, site.faults.greatestSkew = skew.Milliseconds(), wrong, skew.Abs().Milliseconds()
			a.pass(3 * time.Second)
			e := a.mustErase(queueTopic)
			a.mustErase(targetTopic)
			if !slices.ContainsFunc(e.records, func(s sighting) bool { return len(a.ledger.withCopies(s.number)) > 1 }) {
				a.Violate("no erased job has a copy")
			}
		})
	}
}

func TestReceiptNamesCopiesInTheTrash(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true}, func(a *admin) {
		names := []string{retryTopic, letterTopic, delayTopic}
		for _, name := range names {
			a.must("delete to the trash", a.active, name)
		}
		jobs, alarms := a.mustErase(queueTopic), a.mustErase(targetTopic)
		a.awaitErasure(jobs)
		named := slices.Concat(a.receipt(jobs, a.active).named, a.receipt(alarms, a.active).named)
		if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(named, name) }) {
			a.Violate("the receipts name only %v", named)
		}
	})
}

// The standby waits for a source that no longer offers the erasure, and the source for a delay topic that nothing empties.
func TestErasureEndsAfterItsTopicIsDeleted(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true, standby: true}, func(a *admin) {
		e := a.mustErase(targetTopic)
		a.pass(4 * time.Second)
		if !a.receipt(e, a.standby).exists {
			a.Violate("the mirror has not brought the erasure")
		}
		a.must("delete", a.active, targetTopic)
		a.pass(8 * time.Second)
		a.must("delete to the trash", a.active, delayTopic)
	})
}

func TestErasureOfDelaysDuringASwitchOfSites(t *testing.T) {
	testenv.Medium(t)
	for _, command := range []string{"drill", "promote"} {
		adminScript(t, adminPlan{erasing: true, standby: true, distant: true}, func(a *admin) {
			a.mustErase(targetTopic)
			a.must(command, a.standby, targetTopic)
			a.mustErase(targetTopic)
		})
	}
}

func TestRestoreErasesTheRetriesOfATopicThatItLacks(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true, distant: true}, func(a *admin) {
		a.clients.pause()
		a.must("delete to the trash", a.active, queueTopic)
		a.must("back up", a.active, queueTopic)
		a.must("undelete", a.active, queueTopic)
		a.mustErase(queueTopic)
	})
}

func TestErasureIsRepeatedOnAnOldDisk(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true}, func(a *admin) {
		n := a.active.nodes[0]
		a.clients.pause()
		a.pass(5 * time.Second)
		snapshot, e := n.fs.Clone(), a.mustErase(queueTopic)
		a.awaitErasure(e)
		a.active.faults.kill(n)
		n.rollBack(snapshot, false)
	})
}

func TestErasureEndsBesideTheCopyOfDeletedLetters(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true, standby: true}, func(a *admin) {
		a.awaitCut()
		a.must("delete", a.active, letterTopic)
		a.awaitErasure(a.mustErase(plainTopic))
	})
}

func TestReceiptNamesTheQuarantineOfADeletedTopic(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true}, func(a *admin) {
		id := wire.PartitionID{Topic: a.active.image.Topic(plainTopic).ID}
		a.alter(a.active, plainTopic, "hold=on") // so that no replica gets to its check
		e := a.mustErase(plainTopic)
		id.Partition = e.records[0].id.Partition
		replica := a.active.nodes[0].process.b.Set().Replica(id)
		a.active.expect(replica.Dir().QuarantineTail(replica.View().Log, 0))
		a.alter(a.active, plainTopic, "hold=off")
		a.must("delete", a.active, plainTopic)
	})
}

// The command names only the partitions in which it has found records.
func TestReceiptNamesTheQuarantineOfAPartitionWithoutAMatch(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true}, func(a *admin) {
		site := a.active
		topic := site.image.Topic(plainTopic)
		found, _ := a.search(topic)
		match := found[slices.IndexFunc(found, func(s sighting) bool { return s.id.Partition == 0 })]
		other := wire.PartitionID{Topic: topic.ID, Partition: 1}
		replica := site.nodes[0].process.b.Set().Replica(other)
		site.expect(replica.Dir().QuarantineTail(replica.View().Log, 0))
		e := &adminErasure{id: "20260101-000000-000000", site: site, topic: plainTopic, noted: map[*cluster]string{}}
		a.drop(match.number)
		a.command(site, &wire.ErasureRequest{Action: wire.ErasureAdd, ID: e.id, Topics: []string{plainTopic}, Urgent: true, Complete: true,
			Partitions: []wire.ErasedPartition{{ID: match.id, Records: []wire.ErasedRecord{match.position}}}})
		a.awaitErasure(e)
		if named := a.receipt(e, site).named; !slices.ContainsFunc(named, func(s string) bool { return strings.Contains(s, other.String()+"-lost-") }) {
			a.Violate("the receipt names only %v", named)
		}
	})
}

func TestRestoreAppliesAnErasureInAPartitionThatItLacks(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true}, func(a *admin) {
		a.must("back up", a.active, queueTopic)
		a.must("add partitions", a.active, queueTopic)
		for inNew := false; !inNew && a.Violation == ""; {
			a.pass(2 * time.Second)
			inNew = slices.ContainsFunc(a.mustErase(queueTopic).records, func(s sighting) bool { return s.id.Partition == adminPartitions })
		}
	})
}

func TestRestoreAppliesAnErasureToAnEarlierCopyOfAMirror(t *testing.T) {
	testenv.Medium(t)
	adminScript(t, adminPlan{erasing: true, standby: true}, func(a *admin) {
		a.clients.pause()
		a.must("back up", a.standby, plainTopic)
		a.must("delete", a.standby, plainTopic)
		a.awaitCut()
		a.mustErase(plainTopic)
	})
}
