package standby

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const orders, logs, bills, letters wire.TopicID = 2001, 2002, 2003, 2004

// cutAt returns a cut in which every end, offset and mark is n.
func cutAt(t *testing.T, n wire.Offset) *Cut {
	var parts []cut.Part
	for i, name := range []string{"orders", "logs", "bills", wire.DeadLetterTopic("g")} {
		h := cut.Header{Topic: orders + wire.TopicID(i)}
		for _, p := range []cut.Part{
			&cut.TopicPart{Header: h, Name: name}, &cut.EndsPart{Header: h, Ends: []cut.End{{End: n}}},
			&cut.GroupPart{Header: h, Group: "g", Offsets: []wire.GroupOffset{{Offset: n}}},
		} {
			parsed, _ := cut.ParsePart(cut.Encode(p))
			parts = append(parts, parsed)
		}
	}
	c := cutOf(t, int64(n), 0, parts)
	c.Marks = cut.Marks{{Offset: n}}
	return c
}

// advanceTo copies logs up to an end and the rest entirely, and returns the base as a successor would load it.
func advanceTo(q *Queue, base *Cut, end wire.Offset) *Cut {
	var now Copies
	for id := orders; id <= letters; id++ {
		now = now.With(Copy{id, id, []Progress{{End: 99}}})
	}
	now = now.With(Copy{logs, logs, []Progress{{End: end, IntactFrom: end}}})
	if c := q.Advance(now); c != nil {
		base = base.Then(c, now)
	}
	if next := q.AdvanceTopics(base, now); next != nil {
		base = next
	}
	return encode(base).decode()
}

// wantState takes the ends of the topics, and their distinct offsets.
func wantState(t *testing.T, name string, base *Cut, want string) {
	t.Helper()
	var ends, offsets []wire.Offset
	for topic := range base.All() {
		if got := base.TimeOf(topic); got != int64(topic.End(0).End) {
			t.Errorf("%s: %s has the time %d with the state of %d", name, topic.Name, got, topic.End(0).End)
		}
		for _, p := range topic.Groups {
			ends, offsets = append(ends, topic.End(0).End), append(offsets, p.Offsets[0].Offset)
		}
	}
	if got := fmt.Sprint(ends, slices.Compact(offsets)); got != want {
		t.Errorf("%s: got %s, want %s", name, got, want)
	}
}

func tie(at wire.Offset, topics ...wire.TopicID) func(*Cut) {
	return func(c *Cut) { c.Ties = append(c.Ties, txn.Tie{Topics: topics, Offset: at}) }
}

func TestWhatALaggingTopicHoldsBack(t *testing.T) {
	f := func(name, want string, changes ...func(*Cut)) {
		t.Helper()
		var q Queue
		c := cutAt(t, 20)
		for _, change := range changes {
			change(c)
		}
		q.Add(c, Copies{})
		wantState(t, name, advanceTo(&q, cutAt(t, 10), 15), want+" [10]")
	}
	offline := func(c *Cut) {
		c.LeaveOut(map[wire.TopicID]string{logs: "logs"}, "offline")
	}
	f("no tie", "[20 10 20 10]")
	f("offline", "[20 10 20 10]", offline)
	f("compacted meanwhile", "[20 10 20 10]", func(c *Cut) { c.Find(logs).Volatile = true })
	f("a tie", "[10 10 20 10]", tie(10, orders, logs))
	f("a tie to an offline topic", "[10 10 20 10]", offline, tie(10, orders, logs))
	f("a tie before the base", "[20 10 20 10]", tie(9, orders, logs))
	f("a tie between others", "[20 10 20 10]", tie(15, orders, bills))
	f("a chain", "[10 10 10 10]", tie(11, orders, bills), tie(12, logs, bills))
	f("a tie to offsets", "[20 10 10 10]", tie(15, coord.GroupsTopic, bills))
	f("a tie to dead letters", "[20 10 10 10]", tie(15, bills, letters))
	f("a forgotten tie", "[10 10 10 10]", tie(15, txn.AnyTopic))
	f("a source below level 5", "[10 10 10 10]", func(c *Cut) { c.Marks = nil })
	f("a coordinator has lost records", "[10 10 10 10]", func(c *Cut) { c.Marks[0].LossEpoch++ })
	f("a new delay topic", "[10 10 20 10]", func(c *Cut) { c.Find(orders).Routed, c.Find(orders).Routes = true, 7 })
	f("a topic has", "[10 10 20 10]", func(c *Cut) { c.Find(orders).Lineage++ })
}

func TestHeldTopicsFollowThroughOlderCuts(t *testing.T) {
	var q Queue
	for n := wire.Offset(20); n <= 40; n += 10 {
		c := cutAt(t, n)
		if n > 25 {
			tie(25, logs, bills)(c)
		}
		q.Add(c, Copies{})
	}
	base := advanceTo(&q, cutAt(t, 10), 10)
	wantState(t, "up to the tie", base, "[40 10 20 10] [10]")
	if want := (Hold{bills, "bills", "a transaction ties it to logs"}); !slices.Contains(q.Holds(base), want) {
		t.Errorf("got %v, want %v among them", q.Holds(base), want)
	}
	base = advanceTo(&q, base, 20)
	wantState(t, "no topic goes back", base, "[40 20 20 20] [20]")
	base = advanceTo(&q, base, 30)
	wantState(t, "beyond the tie", base, "[40 30 40 30] [30]")
	base = advanceTo(&q, base, 40)
	wantState(t, "caught up", base, "[40 40 40 40] [40]")
	if len(q.Holds(base))+len(q.cuts)+len(q.front.behind) > 0 {
		t.Errorf("got %+v, want an empty queue", q)
	}
}

func TestRewoundTopicWaitsForNewOffsets(t *testing.T) {
	var q Queue
	q.Add(cutAt(t, 20), Copies{})
	base := cutAt(t, 10)
	base.Find(orders).Shared = base.Find(orders).Ends
	wantState(t, "rewound", advanceTo(&q, base, 15), "[10 10 20 10] [10]")
}

func TestOmittedTopicDoesNotJoinBehindOthers(t *testing.T) {
	without := func(c *Cut) *Cut {
		c.Put(bills, nil)
		c.Others = cut.SetOf(cut.Half(bills))
		return c
	}
	var q Queue
	q.Add(cutAt(t, 20), Copies{})
	q.Add(without(cutAt(t, 30)), Copies{})
	base := advanceTo(&q, advanceTo(&q, without(cutAt(t, 10)), 15), 20)
	if base.Find(orders).End(0).End != 30 || base.For(bills, bills) != nil {
		t.Fatalf("orders ends at %d, and bills is at %+v", base.Find(orders).End(0).End, base.For(bills, bills))
	}
}

func TestIdleTopicsGoAheadWithoutBeingTouched(t *testing.T) {
	var q Queue
	var copies Copies
	for id := orders; id <= letters; id++ {
		copies = copies.With(Copy{id, id, []Progress{{End: 10}}})
	}
	first := cutAt(t, 10)
	base := first
	for n := wire.Offset(20); n <= 40; n += 10 {
		c := cutAt(t, n)
		lagging := c.Find(logs)
		c.Topics = first.Fork()
		c.Put(logs, lagging)
		q.Add(c, copies)
		q.Advance(copies)
		base = q.AdvanceTopics(base, copies)
	}
	f := func(want string) {
		t.Helper()
		if got := fmt.Sprint(base.Changed(first.Topics), base.TimeOf(base.Find(orders)), base.TimeOf(base.Find(logs)), base.Time); got != want {
			t.Errorf("the changed topics and the times of orders, logs and the offsets are %s, want %s", got, want)
		}
	}
	f("[2002] 40 10 10")
	copies = copies.With(Copy{logs, logs, []Progress{{End: 30}}})
	base = base.Then(q.Advance(copies), copies)
	f("[2002] 40 30 30")
}

func TestQueueNamesAnUnavailableTopic(t *testing.T) {
	var q Queue
	c := cutAt(t, 0)
	c.LeaveOut(map[wire.TopicID]string{logs: "logs"}, "offline")
	q.Add(c, Copies{})
	if got, want := q.Advance(Copies{}), "topic logs: offline"; got != nil || q.Waiting != want {
		t.Errorf("got %+v, waiting for %q; want none, waiting for %q", got, q.Waiting, want)
	}
}
