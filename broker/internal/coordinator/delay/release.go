package delay

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	minRetryPause  = 10 * time.Millisecond
	maxRetryPause  = 250 * time.Millisecond
	releaseTimeout = 2 * time.Second

	// maxClockSkew is how long a target's leader waits for its own clock to reach
	// a due time. Beyond it one of the clocks is wrong, and waiting would block
	// the partition's later records.
	maxClockSkew = time.Minute
)

var (
	errNoLeader = wire.Errorf(wire.CodeOffline, "the partition has no leader")
	errTrashed  = wire.Errorf(wire.CodeUnknownTopic, "the topic is in the trash")
)

// CheckRelease returns why the leader of a target, in the given epoch and at the
// given time, must not append a release yet.
func CheckRelease(req *peer.ReleaseRequest, epoch wire.Epoch, now mem.Now) error {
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
		return m.c.Now().Wall + 500
	}
	return m.c.Now().Wall
}

// arm sets the timer of an idle target that falls due before the tick after next.
func (m *machine) arm(t *target) {
	if t.intent != nil || !t.hasPermitted() {
		return
	}
	if wait := t.nextDue() - m.horizon(); wait < 2*tickInterval.Milliseconds() {
		t.timer.Reset(time.Duration(max(wait, 0)) * time.Millisecond)
	}
}

func (m *machine) onTimer(t *target) {
	if t.intent != nil {
		m.send(t)
	} else if m.takeDue(t) {
		m.saveIntent(t)
	}
}

// resume continues with the intent that a predecessor left.
func (m *machine) resume(t *target) {
	if t.intent == nil {
		return
	}
	// An operator may have skipped damage that held some of its pages.
	sources := len(t.intent.sources)
	t.intent.sources = slices.DeleteFunc(t.intent.sources, func(s source) bool { return m.pages[s.page] == nil })
	m.count(t, t.intent.count())
	m.pin(t.intent, true)
	switch {
	case len(t.intent.sources) < sources:
		m.resumeRemainder(t)
	case mem.Mutant("release intent dropped at failover"):
		m.released(t, t.leaderEpoch)
	case mem.Mutant("release repeated under a new epoch"):
		m.restart(t)
	default:
		m.send(t)
	}
}

// resumeRemainder continues with what is left of an intent. That takes a new
// producer epoch, because the target may have the whole batch.
func (m *machine) resumeRemainder(t *target) {
	if t.epoch < wire.MarkerEpoch {
		t.epoch, t.sequence = t.epoch+1, 0
	}
	if len(t.intent.sources) == 0 {
		m.clearIntent(t)
	}
	m.saveIntent(t)
}

// saveIntent appends t's intent and sequence atomically with the pending changes to its pages. It sends
// the intent's batch only once that is replicated, so that a successor knows every batch that the target may have.
func (m *machine) saveIntent(t *target) {
	m.log(t.record())
	m.write()
	if i := t.intent; i != nil {
		m.shard.Commit(func(err error) {
			if err == nil && t.intent == i {
				m.send(t)
			}
		})
	}
}

func (m *machine) send(t *target) {
	if t.intent.acknowledged != nil {
		m.reportDelivery(t)
		return
	}
	if m.c.config.Mirroring(t.id).Trashed {
		m.retry(t, errTrashed)
		return
	}
	node, exists := m.c.config.Leader(t.id)
	if !exists || node == wire.NoNode {
		m.retry(t, errNoLeader)
		return
	}
	if m.c.config.Mirroring(t.id).Void != VoidNone { // a slow request could outlast the failback
		m.retry(t, errMirrored)
		return
	}
	if t.intent.batch == nil {
		if err := m.rebuild(t); err != nil {
			m.retry(t, err)
			return
		}
	}
	t.attempt++
	t.timer.Reset(releaseTimeout)
	attempt, i := t.attempt, t.intent
	recalled, minEpoch := i.recalled, max(t.leaderEpoch, m.c.config.Mirroring(t.id).Failback)
	var resp peer.ReleaseResponse
	m.c.config.Net.Call(node, peernet.Service, &peer.ReleaseRequest{MinEpoch: minEpoch, Due: i.lastDue, Batch: i.batch}, &resp, func(err error) {
		m.shard.Post(func() {
			switch {
			case t.intent != i || i.acknowledged != nil:
			case err == nil:
				i.acknowledged = &resp
				m.reportDelivery(t)
			case attempt != t.attempt:
			case recalled && wire.CodeOf(err) == wire.CodeReadOnly:
				m.withdraw(t)
			case lostSequence(err) && t.epoch < wire.MarkerEpoch:
				m.restart(t)
			default:
				m.retry(t, err)
			}
		})
	})
}

// reportDelivery ends an acknowledged release once Config.Delivered has taken it.
func (m *machine) reportDelivery(t *target) {
	i := t.intent
	if m.c.config.Delivered == nil {
		m.released(t, i.acknowledged.Epoch)
		return
	}
	t.timer.Stop()
	m.c.config.Delivered(t.id, i.acknowledged.Base, i.runs, func(err error) {
		m.shard.Post(func() {
			switch {
			case t.intent != i:
			case err != nil:
				m.retry(t, err)
			default:
				m.released(t, i.acknowledged.Epoch)
			}
		})
	})
}

func (m *machine) retry(t *target, why error) {
	t.blocked, t.pause = why, task.Backoff(t.pause, minRetryPause, maxRetryPause)
	t.timer.Reset(t.pause)
}

func (m *machine) released(t *target, leaderEpoch wire.Epoch) {
	now, n := m.c.Now().Wall, t.intent.count()
	for _, due := range t.intent.dues {
		if due != dueAtOnce {
			m.c.Lateness.Record(time.Duration(now-due) * time.Millisecond)
		}
	}
	m.c.released.Add(n)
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
	m.hold.End() // the target may get a batch that the log of a cut does not describe
	t.timer.Stop()
	t.epoch, t.sequence = t.epoch+1, 0
	m.intentBytes -= len(t.intent.batch)
	t.intent = &intent{firstDue: t.intent.firstDue, lastDue: t.intent.lastDue, sources: t.intent.sources}
	m.saveIntent(t)
	acknowledged := t.leaderEpoch
	m.shard.Commit(func(err error) {
		if err == nil {
			m.c.config.Lost(t.id, acknowledged)
		}
	})
}
