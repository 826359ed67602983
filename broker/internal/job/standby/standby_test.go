package standby

import (
	"fmt"
	"maps"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

const localShift = 100 // from a topic's id to its copy's

// newCut returns a cut of the topics 1, 2 and so on, each with one partition. Topic 2 is compacted.
func newCut(t *testing.T, time int64, ends ...wire.Offset) *Cut {
	t.Helper()
	var parts []cut.Part
	for i, end := range ends {
		id := wire.TopicID(i + 1)
		for _, p := range []cut.Part{&cut.EndsPart{Header: cut.Header{Topic: id}, Ends: []cut.End{{End: end}}}, &cut.TopicPart{Header: cut.Header{Topic: id}, Volatile: id == 2}} {
			parsed, err := cut.ParsePart(cut.Encode(p))
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, parsed)
		}
	}
	return cutOf(t, time, localShift, parts)
}

func cutOf(t *testing.T, time int64, shift wire.TopicID, parts []cut.Part) *Cut {
	t.Helper()
	topics, err := cut.States(parts)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cut{Time: time}
	for _, topic := range topics {
		c.Put(topic.Topic, &Topic{State: *topic, Local: topic.Topic + shift})
	}
	return c
}

func encode(base *Cut) *stored {
	e := encoding{base: base}
	parts, _ := e.follow(new(stored))
	return &stored{header: e.header(), parts: parts}
}

// checksum covers all that is stored.
func (c *Cut) checksum() string { return string(encode(c).header) }

func copiedTo(intactFrom wire.Offset, ends ...wire.Offset) Copies {
	var c Copies
	for i, end := range ends {
		id := wire.TopicID(i + 1)
		c = c.With(Copy{id, id + localShift, []Progress{{End: end, IntactFrom: intactFrom}}})
	}
	return c
}

func TestAdvance(t *testing.T) {
	f := func(name string, now Copies, want int64) {
		t.Helper()
		var q Queue
		q.Add(newCut(t, 1, 10, 10), copiedTo(0, 0, 5))
		q.Add(newCut(t, 2, 20, 20), copiedTo(0, 0, 8))
		var got int64
		if c := q.Advance(now); c != nil {
			got = c.Time
		}
		if got != want || got == 0 && q.Waiting == "" {
			t.Errorf("%s: got cut %d, waiting for %q; want cut %d", name, got, q.Waiting, want)
		}
	}
	f("one topic is behind", copiedTo(0, 30, 9), 0)
	f("one topic is unknown", copiedTo(0, 30), 0)
	f("the slower topic decides", copiedTo(0, 30, 19), 1)
	f("the newest wins", copiedTo(0, 20, 20), 2)
	f("compacted before the cut", copiedTo(5, 10, 10), 1)
	f("perhaps compacted after the cut", copiedTo(6, 10, 10), 0)
	f("a later cut is whole again", copiedTo(8, 20, 20), 2)
}

func TestLongQueueIsThinnedEvenly(t *testing.T) {
	const n = 8 * maxQueued
	var q Queue
	for i := range int64(n) {
		q.Add(newCut(t, i+1, 1), Copies{})
	}
	cuts := q.Cuts()
	if len(cuts) != maxQueued || cuts[0].Time != 1 || cuts[maxQueued-1].Time != n {
		t.Fatalf("got %d cuts from %d to %d, want %d from 1 to %d", len(cuts), cuts[0].Time, cuts[len(cuts)-1].Time, maxQueued, n)
	}
	for i, c := range cuts[1:] {
		if gap := c.Time - cuts[i].Time; gap > 16 {
			t.Errorf("got a gap of %d before cut %d, want at most 16", gap, c.Time)
		}
	}
}

func TestStateOfEachCopy(t *testing.T) {
	next := newCut(t, 2, 11)
	next.Others = next.Others.With(cut.Half(2), cut.Half(4))
	base := newCut(t, 1, 10, 20, 30).Then(next, copiedTo(0, 0, 0))
	f := func(name string, source, local wire.TopicID, want string) {
		t.Helper()
		got := "none"
		if topic := base.For(source, local); topic != nil {
			got = fmt.Sprint(topic.End(0).End, " at ", base.TimeOf(topic))
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	f("in the last cut", 1, 101, "11 at 2")
	f("copied afresh since", 1, 999, "none")
	f("no longer shown by the source", 2, 102, "20 at 1")
	f("its copy was deleted", 3, 999, "none")
	f("left out", 4, 104, "none")
	f("created after the cut", 5, 105, "0 at 2")
}

func TestIncompleteBaseIsNotUsed(t *testing.T) {
	base := newCut(t, 7, 10, 20)
	base.Others = cut.SetOf(cut.Half(3))
	s := encode(base)
	c := s.decode()
	if got := c.For(2, 102); got == nil || c.TimeOf(got) != 7 || got.End(0).End != 20 || c.For(3, 103) != nil {
		t.Fatalf("got %+v, want the end 20 at time 7, and nothing about topic 3", got)
	}
	for h, encoded := range maps.Clone(s.parts) {
		delete(s.parts, h)
		if got := s.decode(); got.Time != 0 {
			t.Errorf("without %x: got %+v, want no cut", encoded, got)
		}
		s.parts[h] = encoded
	}
}

func TestWaitingCutsBoundCompaction(t *testing.T) {
	var q Queue
	for _, n := range []wire.Offset{10, 20} {
		c := newCut(t, int64(n), n)
		c.Find(1).Ends[0], c.Others = cut.End{Start: n - 5, Stable: n - 1, End: n}, c.Others.With(cut.Half(2))
		q.Add(c, Copies{})
	}
	f := func(name string, source wire.TopicID, limit wire.Offset, want string) {
		t.Helper()
		if got := fmt.Sprint(q.Floor(source, wire.PartitionID{Topic: source + localShift}, limit)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	f("copied beyond the cuts", 1, 30, "5 9")
	f("behind them", 1, 7, "5 7")
	f("left out", 2, 30, "30 30")
	f("created after them", 3, 30, "0 0")
}

func TestLossInTheSourceVoidsWaitingCuts(t *testing.T) {
	var q Queue
	q.Add(newCut(t, 1, 10), Copies{})
	after := newCut(t, 2, 20)
	after.Find(1).Lineage++
	q.Add(after, Copies{})
	if c := q.Advance(copiedTo(0, 15)); c != nil {
		t.Errorf("got cut %d, want none", c.Time)
	}
}

func TestUnchangedTopicIsAwaitedOnlyWhileItsCopyLacksRecords(t *testing.T) {
	var q Queue
	c := newCut(t, 1, 10, 20, 30)
	f := func(name string, before Copies, want string) {
		t.Helper()
		q.Add(&Cut{Topics: c.Topics}, before)
		if got := fmt.Sprint(q.Awaited()); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		q.Advance(copiedTo(0, 10, 20, 30))
	}
	behind := copiedTo(0, 10, 20, 5)
	f("behind", behind, "[3]")
	f("still behind", behind, "[3]")
	whole := copiedTo(0, 10, 20, 30)
	f("caught up", whole, "[]")
	f("this cluster has lost records", whole.With(Copy{1, 101, []Progress{{End: 9}}}), "[1]")
}
