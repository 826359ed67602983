package delay

import (
	"container/heap"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// An intent has up to releaseBytes. While a shard's intents exceed
	// maxIntentBytes, because many targets fail, new ones are small.
	releaseBytes      = 256 << 10
	smallReleaseBytes = 8 << 10
	maxIntentBytes    = 4 << 20

	minRetryPause  = 10 * time.Millisecond
	maxRetryPause  = 250 * time.Millisecond
	releaseTimeout = 2 * time.Second

	// maxClockSkew is how long a target's leader waits for its own clock to reach
	// a due time. Beyond it one of the clocks is wrong, and waiting would block
	// the partition's later records.
	maxClockSkew = time.Minute
)

var errNoLeader = wire.Errorf(wire.CodeOffline, "the partition has no leader")

// An intent is a batch that will be in its target exactly once.
type intent struct {
	batch             wire.Batch // nil: none; never changed in place
	firstDue, lastDue int64
	dues              []int64 // of each record; not stored
}

// CheckRelease returns why the leader of a target, in the given epoch and at the
// given time, must not append a release yet.
func CheckRelease(req *wire.ReleaseRequest, epoch wire.Epoch, now mem.Now) error {
	switch early := req.Due - now.Wall; {
	case epoch < req.MinEpoch:
		return wire.Errorf(wire.CodeNotLeader, "leader epoch %d was followed by %d", epoch, req.MinEpoch)
	case early > 0 && early <= maxClockSkew.Milliseconds() && !mem.Mutant("delayed record released early"):
		return wire.Errorf(wire.CodeBusy, "the leader's clock is %d ms behind the due time", early)
	}
	return nil
}

// horizon returns the time up to which records are due.
func (m *machine) horizon() int64 {
	if mem.Mutant("delayed record released early") {
		return m.shard.Now().Wall + 500
	}
	return m.shard.Now().Wall
}

// arm sets the timer of an idle target that falls due before the tick after next.
func (m *machine) arm(t *target) {
	if t.intent.batch != nil || len(t.pages) == 0 {
		return
	}
	if wait := t.nextDue() - m.horizon(); wait < 2*tickInterval.Milliseconds() {
		t.timer.Reset(time.Duration(max(wait, 0)) * time.Millisecond)
	}
}

func (m *machine) onTimer(t *target) {
	if t.intent.batch != nil {
		m.send(t)
	} else if m.takeDue(t) {
		m.saveIntent(t)
	}
}

// resume continues with the intent that a predecessor left.
func (m *machine) resume(t *target) {
	if t.intent.batch == nil {
		return
	}
	m.setIntent(t, t.intent)
	switch {
	case mem.Mutant("release intent dropped at failover"):
		m.released(t, t.leaderEpoch)
	case mem.Mutant("release repeated under a new epoch"):
		m.restart(t)
	default:
		m.send(t)
	}
}

// takeDue moves due records from t's pages into a new intent and logs the changes
// to the pages. If none is due it sets the timer instead.
func (m *machine) takeDue(t *target) bool {
	limit, horizon := releaseBytes, m.horizon()
	if m.intentBytes > maxIntentBytes {
		limit = smallReleaseBytes
	}
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: t.id.Topic, Partition: t.id.Partition,
		Producer: wire.ReleaseProducer, ProducerEpoch: t.epoch, BaseSequence: t.sequence, MaxBytes: wire.MaxBatchBytes})
	var dues []int64
	var touched []*page
	var rec wire.Record
	for t.blocked = nil; len(t.pages) > 0 && t.pages[0].head.due <= horizon; {
		p := t.pages[0]
		if t.blocked = m.load(p); t.blocked != nil {
			break // the next tick tries again
		}
		e, next := p.peek()
		if len(dues) > 0 && builder.Len()+len(e.body) > limit {
			break
		}
		e.decode(&rec)
		if ok, err := builder.Add(rec.Time, rec.Key, rec.Value, rec.Headers); !ok {
			panic(fmt.Sprintf("BUG: the scheduled record %v of %d bytes fits no batch: %v", e.rank, len(e.body), err))
		}
		dues, touched = append(dues, e.due), append(touched, p)
		m.advance(p, next)
	}
	buf, err := builder.Build()
	if err != nil { // it is empty
		if t.blocked == nil {
			m.arm(t)
		}
		return false
	}
	defer buf.Release()
	m.logCursors(touched)
	m.setIntent(t, intent{slices.Clone(buf.B), dues[0], dues[len(dues)-1], dues})
	return true
}

// advance takes one record off a page.
func (m *machine) advance(p *page, next cursor) {
	if next.count == 0 {
		m.remove(p)
		return
	}
	p.cursor = next
	m.count(p.target, -1)
	heap.Fix(&p.target.pages, p.index)
}

func (m *machine) logCursors(pages []*page) {
	pages = slices.Compact(pages)
	slices.SortFunc(pages, func(a, b *page) int { return int(a.offset - b.offset) })
	for _, p := range slices.Compact(pages) {
		if m.pages[p.offset] == p {
			m.log(p.cursorRecord())
		}
	}
}

func (m *machine) setIntent(t *target, i intent) {
	t.intent = i
	m.intentBytes += len(i.batch)
	m.count(t, int64(i.batch.Count()))
}

// clearIntent also voids the calls that are in flight.
func (m *machine) clearIntent(t *target) {
	if b := t.intent.batch; b != nil {
		m.intentBytes -= len(b)
		m.count(t, -int64(b.Count()))
	}
	t.timer.Stop()
	t.intent, t.pause = intent{}, 0
}

// saveIntent writes t's state with whatever was logged, then sends the intent.
func (m *machine) saveIntent(t *target) {
	m.log(t.record())
	m.write()
	if b := t.intent.batch; b != nil {
		m.shard.Commit(func(err error) {
			if err == nil && t.intends(b) {
				m.send(t)
			}
		})
	}
}

func (t *target) intends(b wire.Batch) bool {
	return t.intent.batch != nil && &t.intent.batch[0] == &b[0]
}

func (m *machine) send(t *target) {
	node, exists := m.c.config.Leader(t.id)
	if !exists || node == wire.NoNode {
		m.retry(t, errNoLeader)
		return
	}
	t.attempt++
	t.timer.Reset(releaseTimeout)
	attempt, batch := t.attempt, t.intent.batch
	var resp wire.ReleaseResponse
	m.c.config.Net.Call(node, peer.Service, &wire.ReleaseRequest{MinEpoch: t.leaderEpoch, Due: t.intent.lastDue, Batch: batch}, &resp, func(err error) {
		m.shard.Post(func() {
			switch {
			case !t.intends(batch):
			case err == nil:
				m.released(t, resp.Epoch)
			case attempt != t.attempt:
			case lostSequence(err) && t.epoch < wire.MarkerEpoch:
				m.restart(t)
			default:
				m.retry(t, err)
			}
		})
	})
}

func (m *machine) retry(t *target, why error) {
	t.blocked, t.pause = why, min(max(2*t.pause, minRetryPause), maxRetryPause)
	t.timer.Reset(t.pause)
}

func (m *machine) released(t *target, leaderEpoch wire.Epoch) {
	now, n := m.shard.Now().Wall, t.intent.batch.Count()
	for i := range n {
		due := t.intent.firstDue
		if t.intent.dues != nil {
			due = t.intent.dues[i]
		}
		m.c.Lateness.Record(time.Duration(now-due) * time.Millisecond)
	}
	m.c.released.Add(int64(n))
	t.sequence, t.leaderEpoch = wire.NextSequence(t.sequence, int32(n)), leaderEpoch
	m.clearIntent(t)
	m.takeDue(t)
	m.saveIntent(t)
}

// lostSequence reports whether the target and this shard disagree about earlier
// releases, which means that one of them has lost acknowledged records.
func lostSequence(err error) bool {
	switch wire.CodeOf(err) {
	case wire.CodeUnknownProducer, wire.CodeOutOfOrderSequence, wire.CodeSequenceReused, wire.CodeFencedProducer:
		return true
	}
	return false
}

// restart moves the intent to a new producer epoch.
func (m *machine) restart(t *target) {
	t.timer.Stop()
	t.epoch, t.sequence = t.epoch+1, 0
	t.intent.batch = slices.Clone(t.intent.batch)
	t.intent.batch.SetProducer(wire.ReleaseProducer, t.epoch, 0)
	m.saveIntent(t)
	m.shard.Commit(func(err error) {
		if err == nil {
			m.c.config.Lost(t.id)
		}
	})
}
