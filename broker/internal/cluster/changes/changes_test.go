package changes

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A link serves requests from its feed, or never responds without one.
type link struct{ feed *Feed }

func (l *link) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	if l.feed != nil {
		*resp.(*peer.ChangesResponse) = *l.feed.Since(req.(*peer.ChangesRequest))
		done(nil)
	}
}

func newFeed(h *nodetest.Host, l *link) *Feed {
	l.feed = NewFeed(Config{ID: h.NewID(), Set: h.Node.Set(), Image: h.Node.Image, Now: h.Now, Wheel: h.Work.Wheel(), Net: l})
	return l.feed
}

func TestCursor(t *testing.T) {
	h, l := nodetest.New(t), new(link)
	a, b := h.Create("a"), h.Create("b")
	feed := newFeed(h, l)
	cursor := feed.NewCursor()
	f := func(when string, all bool, want ...*repl.Partition) {
		t.Helper()
		h.Advance(5 * time.Second)
		var got Topics
		cursor.Poll(func(found Topics) { got = found })
		h.Advance(time.Second)
		if got.All != all || !slices.EqualFunc(got.IDs, want, func(id wire.TopicID, p *repl.Partition) bool { return id == p.ID().Topic }) {
			t.Errorf("%s: got %+v, want %d topics and all: %v", when, got, len(want), all)
		}
	}
	if b.ID().Topic < a.ID().Topic {
		a, b = b, a
	}

	f("at first", false, a, b)
	f("while idle", false)
	h.Append(a, "k=v")
	f("after a write", false, a)
	feed.Note(b.ID().Topic)
	l.feed = nil
	f("without a response", true)
	l.feed = feed
	f("with the next one", false, b)
	newFeed(h, l)
	f("after a restart", false, a, b)
	h.Must(h.Submit(coord.DeleteTopic{ID: a.ID().Topic}))
	f("after a deletion", false, a)
}

// Each would wake all stopped groups of the topic.
func TestRecoveryPointsAreNoChange(t *testing.T) {
	h := nodetest.New(t)
	p, local := h.Create("a"), h.Node.Set().Watch()
	cursor := newFeed(h, new(link)).NewCursor()
	h.Append(p, "k=v")
	cursor.Poll(func(Topics) {})
	local.Take(nil, h.Now())

	h.Advance(2 * time.Minute)
	if len(local.Take(nil, h.Now())) == 0 {
		t.Fatal("no recovery point was saved")
	}
	got := Topics{All: true}
	cursor.Poll(func(found Topics) { got = found })
	h.Advance(time.Second)
	if got.All || len(got.IDs) > 0 {
		t.Errorf("got %+v, want no change", got)
	}
}

func TestFeedForgetsDeletedTopics(t *testing.T) {
	feed := newFeed(nodetest.New(t), new(link))
	for n := range wire.TopicID(100) {
		feed.Note(wire.FirstUserTopic + n)
	}
	if len(feed.entries) > 1 || feed.order.Len() > 1 {
		t.Errorf("%d entries remain", len(feed.entries))
	}
}

func TestSelection(t *testing.T) {
	h := nodetest.New(t)
	var s Selection
	f := func(want, wantLooks int) {
		t.Helper()
		looks := 0
		got := s.Update(h.Node.Image(), func(t *coord.Topic) bool { looks++; return t.Config.RetentionAge == time.Hour })
		if len(got) != want || looks != wantLooks {
			t.Errorf("%d topics after %d looks, want %d after %d", len(got), looks, want, wantLooks)
		}
	}

	a, b := h.Create("a", "retention.age=1h"), h.Create("b")
	f(1, 2)
	f(1, 0)
	h.Must(h.Submit(coord.AlterTopic{ID: b.ID().Topic, Set: nodetest.Settings("retention.age=1h")}))
	f(2, 1)
	h.Must(h.Submit(coord.DeleteTopic{ID: a.ID().Topic}))
	f(1, 0)
}

func TestCursorOfRecordsPassesOverSettings(t *testing.T) {
	h := nodetest.New(t)
	a, feed := h.Create("a"), newFeed(h, new(link))
	cursor, other := feed.NewCursor(), feed.NewCursor()
	cursor.Records = true
	f := func(setting string, want int) {
		t.Helper()
		other.Poll(func(Topics) {}) // the change of the setting must not hide an earlier one
		h.Must(h.Submit(coord.AlterTopic{ID: a.ID().Topic, Set: nodetest.Settings(setting)}))
		h.Advance(time.Minute)
		got := Topics{All: true}
		cursor.Poll(func(found Topics) { got = found })
		if got.All || len(got.IDs) != want {
			t.Errorf("%s: got %+v, want %d topics", setting, got, want)
		}
	}

	f("retention.age=1h", 1)
	f("retention.age=2h", 0)
	h.Append(a, "k=v")
	f("retention.age=3h", 1)
	feed.Note(a.ID().Topic)
	f("retention.age=4h", 1)
	f("retention.age=5h", 0)
	f("mirror.role=sealed", 1)
}
