package cut

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A catalog is the metadata of a source with two brokers.
type catalog struct {
	*nodetest.Host
	image *coord.Image
}

func newCatalog(t *testing.T) *catalog {
	h := nodetest.New(t)
	c := &catalog{h, h.Node.Image()}
	c.register(2)
	return c
}

func (c *catalog) register(n wire.NodeID) {
	dirs := []coord.BrokerDir{{ID: c.NewID()}}
	c.apply(coord.RegisterBroker{Registration: coord.Registration{Node: n, Incarnation: c.NewID(), MaxLevel: coord.MaxLevel, Dirs: dirs}})
	c.apply(coord.UnfenceBroker{Node: n, Epoch: c.image.Broker(n).Epoch})
}

func (c *catalog) apply(cmd coord.Command) {
	image, err := c.image.Preview(cmd, c.Now())
	c.Must(err)
	c.image = image
}

func (c *catalog) create(name string, partitions int32, replicas int16, settings ...wire.Setting) wire.TopicID {
	c.apply(coord.CreateTopic{Name: name, Partitions: partitions, Replication: replicas, Settings: settings})
	return c.image.Topic(name).ID
}

func (c *catalog) names(topics ids) string {
	var names []string
	for _, id := range topics {
		names = append(names, c.image.TopicByID(id).Name)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

func (c *catalog) fence() { c.apply(coord.FenceBroker{Node: 2, Epoch: c.image.Broker(2).Epoch}) }

func TestWhatAChangeDuringACutVoids(t *testing.T) {
	f := func(name, want string, change func(*catalog)) {
		t.Helper()
		c := newCatalog(t)
		c.create("other", 2, 2)
		choice := selector{asked: SetOf(c.create("orders", 2, 2), c.create("logs", 2, 2)), patterns: []string{"new*"}, time: c.Now().Wall}
		if name == "a coordinator's leader" {
			c.apply(coord.CreateInternalTopic{ID: coord.GroupsTopic})
		}
		before := choice.next(new(selection), c.image)
		change(c)
		topics, all := choice.next(before, c.image).overtaken(before)
		if got := fmt.Sprint(c.names(topics), "/", all); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	grow := func(name string) func(*catalog) {
		return func(c *catalog) { c.apply(coord.AddPartitions{ID: c.image.Topic(name).ID, Total: 3}) }
	}
	f("leaders", "logs orders/false", (*catalog).fence)
	f("a coordinator's leader", "logs orders/true", (*catalog).fence)
	f("a partition", "logs/false", grow("logs"))
	f("another topic's partition", "/false", grow("other"))
	f("a new topic", "new/false", func(c *catalog) { c.create("new", 1, 1) })
	f("a new delay topic", "logs/true", func(c *catalog) { c.create("later", 2, 1, wire.Setting{Key: "delay.target", Value: "logs"}) })
}

func TestOfflineTopicIsLeftOut(t *testing.T) {
	c := newCatalog(t)
	orders, logs, bills := c.create("orders", 2, 2), c.create("logs", 2, 1), c.create("bills", 2, 2)
	c.create("later", 2, 1, wire.Setting{Key: "delay.target", Value: "bills"})
	c.fence()
	f := func(want string, asked ...wire.TopicID) {
		t.Helper()
		d := driver{old: new(session), next: new(session)}
		err := d.plan(selector{asked: SetOf(asked...)}.next(new(selection), c.image))
		if got := c.names(d.scope.Topics); got != want || (err != nil) != (want == "") || len(d.scope.Routes) > 0 {
			t.Errorf("of %s the cut reads %q and %v (%v), want %q", c.names(asked), got, d.scope.Routes, err, want)
		}
	}
	f("orders", orders, logs, bills)
	f("", logs, bills)
}

func TestTopicsWithTheSameHalfStayAmongOthers(t *testing.T) {
	s := selection{changed: ids{1<<32 | 7, 1<<32 | 6}, unwanted: SetOf(7<<32 | 2), others: SetOf(Half(6), Half(7))}
	s.findOthers()
	if got := slices.Collect(s.others.All()); !slices.Equal(got, ids{Half(7)}) {
		t.Errorf("got %x, want only the half 7", got)
	}
}

func TestLeaderKeepsTwoScopesOfEachMirror(t *testing.T) {
	var all scopes
	f := func(from, id byte, now time.Duration, want string) {
		t.Helper()
		topics, known := all.resolve(scope{From: wire.UUID{from}, ID: wire.UUID{id}, Topics: ids{wire.TopicID(id)}}, now)
		if got := fmt.Sprint(slices.Collect(topics.All()), known, len(all)); got != want {
			t.Errorf("from %d to %d: got %s, want %s", from, id, got, want)
		}
	}
	f(0, 1, 0, "[1] true 1")
	f(1, 2, 0, "[1 2] true 2")
	f(1, 3, 0, "[1 3] true 2") // the second has failed
	f(3, 4, 0, "[1 3 4] true 2")
	f(1, 5, 0, "[] false 2")
	f(0, 6, 2*scopeLifetime, "[6] true 1")
}

// A laggingGuard decides by older metadata than the broker has.
type laggingGuard struct {
	admission.Guard
	image  *coord.Image
	allows bool
}

func (g *laggingGuard) DecidesBy() *coord.Image { return g.image }

func (g *laggingGuard) Allows(*admission.Caller, wire.Op, wire.ResourceType, string) bool {
	return g.allows
}

func TestSelectionFollowsRightsThatTakeEffectLate(t *testing.T) {
	c := newCatalog(t)
	id := c.create("orders", 1, 1)
	guard, s := &laggingGuard{image: c.image}, new(selection)
	f := func(name string) {
		t.Helper()
		s = selector{who: &admission.Caller{Guard: guard}, asked: SetOf(id)}.next(s, c.image)
		if s.wanted.Has(id) != guard.allows {
			t.Errorf("%s: the topic is wanted: %v", name, !guard.allows)
		}
	}
	f("a new topic")
	guard.allows = true
	f("the guard knows the topic")
	c.apply(coord.Put{Ops: []coord.Op{{Table: acl.Table, Key: "a denial", Value: []byte{1}}}})
	f("a denial is stored")
	guard.image, guard.allows = c.image, false
	f("the guard knows the denial")
}
