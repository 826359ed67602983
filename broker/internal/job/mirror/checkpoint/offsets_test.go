package checkpoint

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

func linkOf(id wire.TopicID, partitions ...*coord.Partition) *meta.Link {
	return &meta.Link{Source: id, Topic: &coord.Topic{ID: id, States: partitions}}
}

func TestOnlyChangedOffsetsAreDue(t *testing.T) {
	var c offsetCopier
	var base standby.Topics
	var linked links
	link := func(id wire.TopicID, partitions int) {
		linked = cow.Fork(linked)
		cow.Set(&linked, id, linkOf(id, make([]*coord.Partition, partitions)...))
	}
	put := func(id wire.TopicID, end, offset wire.Offset) {
		offsets := []wire.GroupOffset{{Offset: offset}, {ID: wire.PartitionID{Partition: 1}}}
		state := cut.State{TopicPart: &cut.TopicPart{Header: cut.Header{Topic: id}}, Groups: []*cut.GroupPart{{Group: "g", Offsets: offsets}}, Ends: []cut.End{{End: end}}}
		base = base.Fork()
		base.Put(id, &standby.Topic{State: state, Local: id})
	}
	f := func(name string, stored bool, want ...wire.Offset) {
		t.Helper()
		var got []wire.Offset
		for _, o := range c.due(base, linked)["g"] {
			got = append(got, o.Offset)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
		if stored {
			clear(c.owed)
		}
	}
	link(1, 1)
	link(2, 1)
	put(1, 10, 5)
	put(2, 20, 25)
	f("at first", true, 5, 20)
	put(1, 11, 5)
	link(2, 1)
	f("a record, and another leader", true)
	put(2, 30, 25)
	f("no longer clipped", false, 25)
	put(1, 11, 6)
	f("a commit after a failure", true, 6, 25)
	link(1, 2)
	f("the copy has grown", true, 6, 0)
}

func TestTrimsWaitForTheCommittedBase(t *testing.T) {
	topic := func(local wire.TopicID, starts ...wire.Offset) *standby.Topic {
		state := cut.State{TopicPart: &cut.TopicPart{Header: cut.Header{Topic: 1}}}
		for _, start := range starts {
			state.Ends = append(state.Ends, cut.End{Start: start})
		}
		return &standby.Topic{State: state, Local: local}
	}
	f := func(name string, committed *standby.Topic, first, second wire.Offset) {
		t.Helper()
		var c offsetCopier
		c.committed.Put(1, committed)
		bounds, want := []fetch.Bound{{Trim: 5, Settled: 9}, {Trim: 7}}, []fetch.Bound{{Trim: first, Settled: 9}, {Trim: second}}
		if waits := c.limitTrims(topic(2, 5, 7), bounds); !slices.Equal(bounds, want) || waits != (first < 5 || second < 7) {
			t.Errorf("%s: got %v, waits %t; want %v", name, bounds, waits, want)
		}
	}
	f("nothing is committed", nil, 0, 0)
	f("an older base", topic(2, 5, 3), 5, 3)
	f("the same base", topic(2, 5, 7), 5, 7)
	f("a base from before a rewind", topic(2, 8, 8), 5, 7)
	f("fewer partitions", topic(2, 5), 5, 0)
	f("an earlier copy", topic(3, 5, 7), 0, 0)
}

func TestAFailingGroupHoldsBackOnlyItsOwnTopics(t *testing.T) {
	var c offsetCopier
	var linked links
	groups := map[wire.TopicID]string{1: "first", 2: "second"}
	for id := range groups {
		cow.Set(&linked, id, linkOf(id, nil))
	}
	f := func(start wire.Offset, failed []string, want ...wire.Offset) {
		t.Helper()
		var base standby.Topics
		for id, group := range groups {
			part := &cut.GroupPart{Group: group, Offsets: []wire.GroupOffset{{Offset: start}}}
			state := cut.State{TopicPart: &cut.TopicPart{Header: cut.Header{Topic: id}}, Groups: []*cut.GroupPart{part}, Ends: []cut.End{{Start: start, End: 100}}}
			base.Put(id, &standby.Topic{State: state, Local: id})
		}
		c.due(base, linked)
		c.noteCommitted(slices.Values(failed))
		for n, want := range want {
			bounds := []fetch.Bound{{Trim: start}}
			if c.limitTrims(base.Find(wire.TopicID(n+1)), bounds); bounds[0].Trim != want {
				t.Errorf("at %d: topic %d may be trimmed to %d, want %d", start, n+1, bounds[0].Trim, want)
			}
		}
	}
	f(5, []string{"first"}, 0, 5)
	f(6, nil, 6, 6)
	f(7, []string{"second"}, 7, 6)
	f(8, []string{"second"}, 8, 6)
	f(8, nil, 8, 8)
}
