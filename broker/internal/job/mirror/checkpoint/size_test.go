package checkpoint

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// largeTopic has five partitions and ten groups, which have all read up to end.
func largeTopic(id wire.TopicID, end wire.Offset) *cut.State {
	var parts []cut.Part
	add := func(p cut.Part) {
		parsed, _ := cut.ParsePart(cut.Encode(p))
		parts = append(parts, parsed)
	}
	var ends []cut.End
	var offsets []wire.GroupOffset
	for n := range int32(5) {
		ends = append(ends, cut.End{Partition: n, Stable: end, End: end})
		offsets = append(offsets, wire.GroupOffset{ID: wire.PartitionID{Partition: n}, Offset: end})
	}
	add(&cut.TopicPart{Header: cut.Header{Topic: id}, Name: fmt.Sprint("events-", id)})
	add(&cut.EndsPart{Header: cut.Header{Topic: id}, Ends: ends})
	for g := range wire.TopicID(10) {
		add(&cut.GroupPart{Header: cut.Header{Topic: id}, Group: fmt.Sprint("billing-", id/20*10+g), Offsets: offsets})
	}
	topics, _ := cut.States(parts)
	return topics[0]
}

// allocationsOfACut counts those for queueing, storing and committing one in which ten of so many topics have changed.
func allocationsOfACut(t *testing.T, topics wire.TopicID) float64 {
	h := shardtest.New(1)
	store := standby.NewStore(h.Config())
	h.Elect()
	store.Refresh()
	h.Advance(5 * time.Second)
	var source cow.Map[wire.TopicID, *cut.State]
	k := &Checkpointer{base: new(standby.Cut)}
	c := &k.catalog
	for id := topics; id > 0; id-- {
		cow.Set(&source, id, largeTopic(id, 0))
		cow.Set(&c.links, id, linkOf(id, make([]*coord.Partition, 5)...))
		c.view = c.view.With(standby.Copy{Source: id, Local: id, Progress: slices.Repeat([]standby.Progress{{End: 1 << 20}}, 5)})
	}
	keep := func() {
		source = cow.Fork(source)
		for n := range wire.TopicID(10) {
			id := 1 + n*topics/10
			cow.Set(&source, id, largeTopic(id, wire.Offset(k.base.Time)))
		}
		k.poller.mirrored.update(source, c.links, new(meta.Record), nil)
		k.queue.Add(&standby.Cut{Time: k.base.Time + 1, Topics: k.poller.mirrored.topics}, c.view)
		k.base = k.base.Then(k.queue.Advance(c.view), c.view)
		c.followBase(k.base.Topics)
		var err error = wire.CodeTimeout
		store.Save(h.State(0).Epoch, wire.UUID{1}, k.base, func(outcome error) { err = outcome })
		h.Settle()
		if due := k.offsets.due(k.base.Topics, c.links); err != nil || k.base.Time > 1 && len(due) != 100 {
			t.Fatalf("got %v and %d groups to commit, want 100", err, len(due))
		}
		k.offsets.owed = nil
	}
	keep()
	began, allocations := time.Now(), testing.AllocsPerRun(99, keep)
	t.Logf("%d topics: %v and %.0f allocations for a cut", topics, time.Since(began)/100, allocations)
	return allocations
}

func TestKeepingACutOf100000PartitionsCostsWhatHasChanged(t *testing.T) {
	testenv.Long(t)
	if few, many := allocationsOfACut(t, 2000), allocationsOfACut(t, 20000); many > 1.1*few {
		t.Errorf("%.0f allocations among 20,000 topics, and %.0f among 2,000", many, few)
	}
}
