package repl

import (
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Trim drops the records below before, at most View.Committed. done is called
// once, when the new start offset is durable on every in-sync replica,
// with that start; or with an error.
func (p *Partition) Trim(before wire.Offset, done func(start wire.Offset, err error)) {
	if !p.loop.submit(&request{trim: &pending.Trim{Before: before, Done: done}}) {
		done(-1, p.unavailable())
	}
}

// addTrim checks t and queues it.
func (l *leader) addTrim(t pending.Trim, settings *Settings, now mem.Now) {
	o := l.log.offsets
	switch err := l.refusal(&Write{Acks: wire.AcksAll}); {
	case err != nil:
		t.Done(-1, err)
	case t.Before > o.start && settings.Held != nil:
		t.Done(-1, settings.Held)
	case t.Before > o.start && !l.mayDelete(now):
		t.Done(-1, errMaybeReplaced)
	case t.Before > o.highWatermark && !l.ready:
		t.Done(-1, wire.Errorf(wire.CodeOffsetNotAvailable, "the new leader does not know the high watermark yet"))
	case t.Before > o.highWatermark:
		t.Done(-1, wire.Errorf(wire.CodeOutOfRange, "cannot trim before offset %d: the high watermark is %d", t.Before, o.highWatermark))
	case t.Before > o.stable && !settings.Mirrored: // a mirror may have skipped the marker
		t.Done(-1, wire.Errorf(wire.CodeOutOfRange, "trim before offset %d, but a transaction is open from offset %d", t.Before, o.stable))
	default:
		l.trims.Add(t)
	}
}

// completeTrims completes the trims that no crash or clean election can undo.
func (l *leader) completeTrims() {
	if len(l.trims.All()) == 0 {
		return
	}
	l.mu.Lock()
	start := l.tracker.Trimmed(l.log.checkpoints.DurableStart())
	l.mu.Unlock()
	if l.trims.Complete(start) {
		l.tracker.MinStart = max(l.tracker.MinStart, start)
	}
}

// applyTrims moves the log start to the leader's, or for the waiting trims.
func (l *localLog) applyTrims(leaderStart wire.Offset, trims []pending.Trim) {
	l.trimNeedsFlush = false
	l.trim(leaderStart)
	for _, t := range trims {
		l.trim(t.Before)
	}
}

// trim drops only flushed records. Until the new start is durable a power cut
// restores the old one, and a hole below the new one would end the log.
func (l *localLog) trim(before wire.Offset) {
	switch {
	case before <= l.offsets.start:
	case before > l.flush.Flushed():
		l.trimNeedsFlush = true
	default:
		if err := l.storage.Trim(before); err != nil {
			panic(fmt.Sprintf("BUG: trim before offset %d: %v", before, err))
		}
		l.checkpoints.MarkTrimmed()
	}
}

// retentionBound returns the offset below which records may be dropped; see trim.
func (l *localLog) retentionBound() wire.Offset { return min(l.offsets.stable, l.flush.Flushed()) }

// mayRetain reports whether a leader may apply retention now. The log's own settings can be
// older than the newest, while an edit runs.
func (p *Partition) mayRetain(now mem.Now) bool {
	newest, applied := p.configured.Load(), p.log.settings
	return p.leader.mayDelete(now) && newest.Log == applied.Log && newest.ManualRetention == applied.ManualRetention &&
		newest.ReadersUntil == applied.ReadersUntil
}

// Retain applies retention to the segments below bound, if the replica leads in epoch;
// see Settings.ManualRetention. It does not wait.
func (p *Partition) Retain(epoch wire.Epoch, bound wire.Offset) {
	p.Maintain(func(_ *storage.Log, now mem.Now) error {
		if p.role.leadsIn(epoch) && p.mayRetain(now) {
			p.log.retainBelow(min(bound, p.log.retentionBound(), p.readersBound(now)), now)
		}
		return nil
	}, func(error) {})
}

func (l *localLog) retainBelow(bound wire.Offset, now mem.Now) {
	if !l.dir.retentionHeld.Load() && l.storage.Retain(now, bound) {
		l.checkpoints.MarkChanged()
	}
	if held := l.storage.Withheld(); l.stats.withheld.Swap(held) == 0 && held > 0 {
		l.events.emit(Event{Kind: RetentionHeld, Bytes: held})
	}
}

// HoldRetention suspends or resumes retention in the logs of a directory.
func (s *Set) HoldRetention(dir *storage.Dir, hold bool) {
	for _, d := range s.dirs() {
		if d.storage == dir {
			if d.retentionHeld.Swap(hold) && !hold {
				s.ageAll()
			}
		}
	}
}
