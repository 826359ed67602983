package repl

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A trim waits for its new start offset to be durable on every in-sync replica.
type trim struct {
	before wire.Offset
	done   func(start wire.Offset, err error)
}

// maxTrims bounds the waiting trims of a partition.
const maxTrims = 1024

func (p *Partition) trim(t trim) {
	switch err := p.refusal(&Write{Acks: wire.AcksAll}); {
	case err != nil:
		t.done(-1, err)
	case t.before > p.offsets.committed && !p.ready:
		t.done(-1, wire.Errorf(wire.CodeOffsetNotAvailable, "the new leader does not know the high watermark yet"))
	case t.before > p.offsets.committed:
		t.done(-1, wire.Errorf(wire.CodeOutOfRange, "cannot trim before offset %d: the high watermark is %d", t.before, p.offsets.committed))
	case t.before > p.offsets.stable && !p.configured.Load().Mirrored: // a mirror may have skipped the marker
		t.done(-1, wire.Errorf(wire.CodeOutOfRange, "trim before offset %d, but a transaction is open from offset %d", t.before, p.offsets.stable))
	case len(p.trims) >= maxTrims:
		t.done(-1, errTooManyTrims)
	default:
		p.trims = append(p.trims, t)
	}
}

// applyTrims moves the log start for the waiting trims, or to the leader's.
func (p *Partition) applyTrims(committed wire.Offset) {
	p.uncut = false
	p.trimLog(min(p.follower.leaderStart, committed))
	for _, t := range p.trims {
		p.trimLog(t.before)
	}
}

// trimLog trims only flushed records. Until the new start is durable a power cut
// restores the old one, and a hole below the new one would end the log.
func (p *Partition) trimLog(before wire.Offset) {
	switch {
	case before <= p.offsets.start:
	case before > p.leader.flush.flushed:
		p.uncut = true
	default:
		if err := p.log.Trim(before); err != nil {
			panic(fmt.Sprintf("BUG: trim before offset %d: %v", before, err))
		}
		p.changed.Store(true)
		p.trimmed.Store(true)
	}
}

// answerTrims completes the trims that no crash or clean election can undo.
func (p *Partition) answerTrims() {
	for i := 0; i < len(p.trims); {
		t, start := p.trims[i], p.tracker.Trimmed(p.provedStart)
		if t.before > start {
			i++
			continue
		}
		p.trims = slices.Delete(p.trims, i, i+1)
		p.tracker.MinStart = max(p.tracker.MinStart, start)
		t.done(start, nil)
	}
}

func (p *Partition) failTrims(err error) {
	for len(p.trims) > 0 {
		t := p.trims[0]
		p.trims = p.trims[1:]
		t.done(-1, err)
	}
}
