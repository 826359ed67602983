package repl

import (
	"errors"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var (
	errMirrored = &wire.Error{Code: wire.CodeReadOnly, Message: "the topic is a mirror; write to its source, or run `teralog mirror promote`"}
	errSealed   = &wire.Error{Code: wire.CodeReadOnly, Message: "the topic is sealed (mirror.role=sealed); write to the cluster that was promoted"}
)

// readOnly reports whether the settings keep b out of the log, and the answer. A
// marker for a mirrored log succeeds without effect: only the source ends
// transactions there, and the coordinator must not retry forever.
func (p *Partition) readOnly(b wire.Batch) (bool, error) {
	switch st := p.configured.Load(); {
	case st.Mirrored && b.Control():
		return true, nil
	case st.Mirrored:
		return true, errMirrored
	default:
		return st.Sealed && !b.Control(), errSealed
	}
}

// Final reports whether the log is complete: it refuses writes, is committed, and
// has no open transaction.
func (v *View) Final() bool { return v.sealed && v.Err == nil && v.Ready() && v.Stable == v.End }

// Holds calls done with a view, and whether b is among its producer's last batches
// in the log. The view is nil if the replica cannot tell.
func (p *Partition) Holds(b wire.Batch, done func(v *View, held bool)) {
	accepted := p.withLog(func(_ mem.Now, err error) {
		if err != nil {
			done(nil, false)
			return
		}
		done(p.View(), p.log.Producers().Holds(b))
	})
	if !accepted {
		done(nil, false)
	}
}

// AppendMirrored appends batches that already have their offsets and times, and
// the leader epoch epoch, to a Mirrored partition. They must continue the log.
// done is called once, as for a write with acks=all, and data is kept until then.
// The append may run on the calling goroutine.
func (p *Partition) AppendMirrored(epoch wire.Epoch, data []byte, timeout time.Duration, done func(error)) {
	accepted := p.withLog(func(now mem.Now, _ error) {
		if err := p.appendMirrored(epoch, data, now); err != nil {
			done(err)
			return
		}
		f := &p.leader.flush
		p.leader.count.bytes.Add(int64(len(data)))
		p.leader.commits.push(ack{end: f.end, written: f.written, all: true, within: now.Mono + timeout,
			done: func(_ storage.Appended, err error) { done(err) }})
	})
	if !accepted {
		done(errNotLeader)
	}
}

func (p *Partition) appendMirrored(epoch wire.Epoch, data []byte, now mem.Now) error {
	switch err := p.refusal(&Write{Acks: wire.AcksAll, Fenced: true, Epoch: epoch}); {
	case err != nil:
		return err
	case !p.configured.Load().Mirrored:
		return errNotLeader
	case p.leader.unacked() >= p.leader.commits.ring.Cap():
		return errTooManyAcks
	}
	err := p.appendFetched(data, now)
	if err != nil && !errors.Is(err, wire.ErrCorrupt) && definite(err) == nil {
		p.appendFailed(err)
	}
	return err
}

// rewinding is the role of a replica that is removing void records.
var rewinding = &Assignment{Leader: wire.NoNode, LeaderEpoch: wire.NoEpoch}

// rewound reports whether the log has none of the records that a voids. If it
// has, the replica gives up its role until they are in quarantine.
func (p *Partition) rewound(a *Assignment) bool {
	v, to := p.log.View(), a.RewindOffset
	if last := v.EpochBefore(v.End()); v.End() <= to || last == wire.NoEpoch || last >= a.RewindEpoch {
		return true
	}
	if p.role != rewinding || p.job.waiting == nil {
		p.unfollow()
		p.endDrain()
		if p.leading {
			p.stepDown(p.leader.epoch)
		}
		p.role, p.follower.paused = rewinding, true
		p.job.waiting = &logEdit{
			work: func() error { return p.dir.dir.RewindLog(p.log, to) },
			done: func() { p.emit(Event{Kind: LogTruncated, From: to, To: v.End()}) },
		}
	}
	return false
}
