package repl

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Resolve implements fetch.Leader: it decides what a follower does when the leader
// cannot send the records it needs. Any goroutine may call it.
func (l *leader) Resolve(m fetch.Miss, res *peer.ReplicaResult, done func()) {
	posted := l.log.editor.WithLog(func(now mem.Now, offline error) {
		if offline == nil && l.role.leadsIn(m.Epoch) {
			l.completeResult(m, res, now)
		}
		l.set.rt.Spawn(done)
	})
	if !posted {
		done()
	}
}

func (l *leader) completeResult(m fetch.Miss, res *peer.ReplicaResult, now mem.Now) {
	switch m.Code {
	case wire.CodeOutOfRange:
		res.Code, res.State = m.Code, l.log.storage.ProducersBefore(res.Offset)
	case wire.CodeCorrupt:
		if epoch, to, ok := l.skippable(max(m.End, l.log.offsets.start)); ok {
			res.Code, res.Epoch, res.Offset = m.Code, epoch, to
		}
	default:
		if err := l.log.view().Unreadable(); err != nil && len(l.role.current.ISR) > 1 && l.handOvers.allow(m.Epoch, now.Mono) {
			l.reportUnfit(err)
		}
	}
}

const (
	minHandOverPause = 10 * time.Second
	maxHandOverPause = 160 * time.Second
)

// handOvers spaces out a replica's requests for another leader. One with an unreadable
// segment rejoins the ISR at once, and a successor with the same fault hands back.
type handOvers struct {
	last, pause time.Duration // the last request, and the least time until the next
	epoch       wire.Epoch    // of the last request
}

// allow reports whether a request may be made now, and counts it. The pause doubles
// with each one, and starts again after twice its maximum without any. Requests in
// one leader epoch ask for the same handover, and count once.
func (h *handOvers) allow(epoch wire.Epoch, now time.Duration) bool {
	if h.pause > 0 && epoch == h.epoch {
		return true
	}
	since := now - h.last
	if since < h.pause {
		return false
	}
	if since > 2*maxHandOverPause {
		h.pause = 0
	}
	h.epoch = epoch
	h.last, h.pause = now, min(max(2*h.pause, minHandOverPause), maxHandOverPause)
	return true
}

// skippable returns how far a follower at offset from, which is damaged on this
// leader, may skip. Uncommitted records are given up only if no other replica can
// take over, and are never acknowledged to the requests that wait for them.
func (l *leader) skippable(from wire.Offset) (epoch wire.Epoch, to wire.Offset, ok bool) {
	lost, ok := l.repairer.Lost(from)
	if !ok {
		return 0, 0, false
	}
	log := l.log.view()
	if lost.To > l.log.offsets.highWatermark {
		if len(l.role.current.ISR) > 1 || l.tracker.BelowMinimum() && l.awaitSuccessor() {
			l.reportUnfit(&lost)
			return 0, 0, false
		}
		l.writer.replicated.Fail(wire.Errorf(wire.CodeStorageError, "%v", &lost))
	}
	epoch, end := log.EpochEnd(log.EpochBefore(from + 1))
	return epoch, min(end, lost.To), true
}

// awaitSuccessor reports whether the wait for another leader goes on.
func (l *leader) awaitSuccessor() bool {
	wait, askAgain := l.repairer.AwaitSuccessor(l.log.offsets.highWatermark, l.set.rt.Mono())
	if askAgain {
		l.unfitIn = nil // an eligible replica may have returned
	}
	return wait
}

// maybeResign asks for another leader if this one's state is incomplete or its
// repair has to wait, and the ISR has an undamaged follower and can spare a member.
func (l *leader) maybeResign() {
	var why error
	switch {
	case l.repairer.Incomplete():
		why = errIncomplete
	case l.repairer.Delayed():
		why = errDamaged
	default:
		return
	}
	intact := func(f isr.Follower) bool { return f.InSync && f.Connected && !f.Position.Damaged }
	l.mu.Lock()
	replaceable := slices.ContainsFunc(l.tracker.Followers, intact)
	l.mu.Unlock()
	if a := l.role.current; len(a.ISR) > a.MinISR && !a.RacksNeedLeader && replaceable {
		l.reportUnfit(why)
	}
}

// reportUnfit asks for another leader, once per assignment.
func (l *leader) reportUnfit(why error) {
	if l.unfitIn != l.role.current {
		l.unfitIn = l.role.current
		l.events.emitInEpoch(Event{Kind: LeaderUnfit, Err: why})
	}
}
