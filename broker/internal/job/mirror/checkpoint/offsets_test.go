package checkpoint

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestOnlyGroupsOfChangedTopicsAreDue(t *testing.T) {
	topic := func(id wire.TopicID, group string) *standby.Topic {
		return &standby.Topic{Local: id, Parts: []*cut.Part{{Name: "topic"}, {Kind: cut.GroupPart, Name: group}}}
	}
	var c offsetCopier
	copies := meta.Link{Topic: &coord.Topic{States: make([]*coord.Partition, 1)}}
	f := func(want string, topics ...*standby.Topic) {
		t.Helper()
		due := c.dueGroups(func(yield func(meta.Link, *standby.Topic) bool) {
			for _, topic := range topics {
				yield(copies, topic)
			}
		})
		if got := strings.Join(slices.Sorted(maps.Keys(due)), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	a, b := topic(1, "a"), topic(2, "b")

	f("a b", a, b)
	f("", a, b)
	f("b c", a, topic(2, "c"))
	f("c", a)
	copies.Topic.States = make([]*coord.Partition, 2)
	f("a", a)
	c.copied = nil
	f("a", a)
	c.refused = []string{"a"}
	f("a", a)
}
