package checkpoint

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cow"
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
