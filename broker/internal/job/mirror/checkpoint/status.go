package checkpoint

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// ErrUnreported is the status of a cut until its checkpointer has responded.
var ErrUnreported error = failures.Failure{Kind: failures.CutUnreported}

// why says what keeps the base from advancing; "" if nothing does.
func (k *Checkpointer) why() string {
	switch {
	case k.problem != nil && (k.r.Recovers() || k.poller.problem == nil):
		return k.problem.Error()
	case k.r.Recovers():
		return ""
	case k.poller.problem != nil:
		return k.poller.problem.Error()
	case k.releasedText() != "":
		return k.releasedText()
	case k.s.Now().Mono-k.baseAt > failingAfter:
		return cmp.Or(k.held(), k.queue.Waiting, k.laggingText())
	}
	return k.laggingText()
}

// releasedText says what the mirror has given up to free a disk; "" if nothing.
func (k *Checkpointer) releasedText() string {
	return k.describeAbsent(k.released, "have left the cut until they catch up, since a disk is nearly full")
}

// laggingText covers a first copy, and the topics that a predecessor has released.
func (k *Checkpointer) laggingText() string {
	return k.describeAbsent(k.catalog.lagging, "are outside the cut until they catch up")
}

func (k *Checkpointer) describeAbsent(topics cut.Set, why string) string {
	for id := range topics.All() {
		if l := k.catalog.link(id); l != nil && (k.r.State == wire.MirrorRunning || k.r.State == wire.MirrorPaused) {
			const format = "%d topics, such as %s, %s; a forced promotion would keep the copied records, but cost each %s"
			return fmt.Sprintf(format, topics.Len(), l.Topic.Name, why, LossWithoutCut)
		}
	}
	return ""
}

const maxNamedHolds = 8

// held names the topics that cannot advance, and their ties; "" if none is known.
func (k *Checkpointer) held() string {
	holds := k.queue.Holds(k.base)
	if len(holds) == 0 {
		return ""
	}
	var named []string
	for _, h := range holds[:min(len(holds), maxNamedHolds)] {
		named = append(named, fmt.Sprintf("%s (%s)", h.Name, h.Why))
	}
	if more := len(holds) - len(named); more > 0 {
		named = append(named, fmt.Sprint(more, " more"))
	}
	return "held back: " + strings.Join(named, ", ") + " and the group offsets (consumers may write to any topic)"
}

// Age returns the time since the base was taken, or 0 if there is none.
func (k *Checkpointer) Age() time.Duration {
	if k.base == nil || k.base.Time == 0 {
		return 0
	}
	return time.Duration(max(k.s.Now().Wall-k.base.TakenAt, 0)) * time.Millisecond
}

// Status describes the base, and the topics that are about to join it.
func (k *Checkpointer) Status() wire.MirrorCut {
	if k.base == nil {
		return wire.MirrorCut{Error: ErrUnreported.Error()}
	}
	c := wire.MirrorCut{Error: k.why()}
	for _, l := range k.links() {
		topic := wire.MirrorCutTopic{Name: l.Topic.Name}
		if t := k.base.For(l.Source, l.Topic.ID); t != nil {
			topic.Time, topic.Delays, topic.Sealed = k.base.TimeOf(t), t.CountDelays(), t.Final() && t.Version == k.r.Version
			c.Time, c.AgeMillis = k.base.Time, k.Age().Milliseconds()
		} else if !k.awaits(l) {
			continue
		}
		c.Topics = append(c.Topics, topic)
	}
	return c
}

// Trouble says why a forced promotion would lose more than the lag; "" if it would not.
func (k *Checkpointer) Trouble() string {
	waited := k.s.Now().Mono - k.baseAt
	if waited > failingAfter && k.HoldsTopics() { // a predecessor may have waited too
		waited = max(waited, k.Age())
	}
	switch stale := waited > host.StalledAfter; {
	case stale && k.r.Recovers():
		return "is still landing on its cut: " + cmp.Or(k.why(), "it has much to do")
	case stale && len(k.links()) > 0:
		return "has had no new cut for over " + host.StalledAfter.String() + ": " + cmp.Or(k.why(), "it is copying delayed records")
	case k.offsets.problem != nil && k.s.Now().Mono-k.offsets.copiedAt > host.StalledAfter:
		return "cannot copy the " + k.offsets.problem.Error()
	case k.releasedText() != "":
		return "is catching up: " + k.releasedText()
	case k.hidden != "":
		return "does not copy " + hiddenDelays(k.hidden)
	}
	return ""
}

func hiddenDelays(topic string) string {
	return "the delayed records of " + topic + ": in the source, the mirror's user needs alter-configs on that topic"
}

// CopiesOffsets reports whether the reconciler must leave a topic's offsets alone, since
// its own could be ahead of the cut.
func CopiesOffsets(m *wire.MirrorStatus, topic string) bool {
	unreported := failures.Parse(m.Cut.Error).Kind == failures.CutUnreported
	return m.State == wire.MirrorRunning && (unreported || meta.CutTopic(&m.Cut, topic) != nil)
}

// An Activity is a broker's view of whether a mirror needs its reconciler. Only the checkpointer's broker sets more than Trouble.
type Activity struct {
	// Base is the number of the base if that has just been renewed, and else 0. It lasts while no
	// log or group of the mirror changes in the source, and the checkpointer's setup stays.
	Base      int64
	Complete  bool // the cuts succeed, and have exactly the topics that are being copied
	Watchable bool // the source serves a cut.WatchRequest
	Trouble   bool
}

// Activity returns this broker's view. k is nil on the other brokers.
func (k *Checkpointer) Activity(trouble bool) Activity {
	q := Activity{Trouble: trouble}
	if k == nil {
		return q
	}
	q.Watchable, q.Complete = k.poller.last.HasSession(), k.poller.complete && !k.poller.failing()
	if k.poller.renewed && k.poller.under == k.setup() {
		q.Base = k.base.Number
	}
	return q
}

// AskActivity returns the checkpointer's view, without Base and Complete if any broker has trouble.
func AskActivity(co *task.Coro, in *upstream.Instance) Activity {
	image := in.Image()
	store := image.Partition(meta.StorePartition)
	if store == nil || store.Leader == wire.NoNode {
		return Activity{}
	}
	ask := func(co *task.Coro, node wire.NodeID) (q Activity) {
		if _, err := AskPeer(co, in.Host, node, ActivityRequest{AddressOf(in.Record)}, &q); err != nil {
			return Activity{Trouble: true}
		}
		return q
	}
	q := ask(co, store.Leader)
	host.Each(co, image.Brokers(), func(co *task.Coro, b *coord.Broker) error {
		if (q.Base != 0 || q.Complete) && !b.Fenced && image.Load(b.Node).Replicas > 0 && ask(co, b.Node).Trouble {
			q.Base, q.Complete = 0, false
		}
		return nil
	})
	return q
}

// HoldsTopics reports whether the source still gives cuts, to which some topics cannot advance.
func (k *Checkpointer) HoldsTopics() bool {
	return k.Loaded() && !k.poller.failing() && k.queue.Holding()
}
