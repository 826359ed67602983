package repl

import (
	"errors"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var (
	errMirrored = &wire.Error{Code: wire.CodeReadOnly, Message: "the topic is a mirror; write to its source, or run `teralog mirror promote`"}
	errSealed   = &wire.Error{Code: wire.CodeReadOnly, Message: "the topic is sealed (mirror.role=sealed); write to the cluster that was promoted"}
)

// readOnly reports whether the settings keep b out of the log, and the response. A
// marker for a mirrored log succeeds without effect: only the source ends
// transactions there, and the coordinator must not retry forever.
func (s *Settings) readOnly(b wire.Batch) (bool, error) {
	switch {
	case s.Mirrored && b.Control():
		return true, nil
	case s.Mirrored:
		return true, errMirrored
	default:
		return s.Sealed && !b.Control(), errSealed
	}
}

// Holds calls done with a view, and whether b is among its producer's last batches
// in the log. The view is nil if the replica cannot tell.
func (p *Partition) Holds(b wire.Batch, done func(v *View, held bool)) {
	accepted := p.log.editor.WithLog(func(_ mem.Now, err error) {
		if err != nil {
			done(nil, false)
			return
		}
		v := *p.View()
		v.End = p.log.view().End() // b may have been appended since the view was published
		done(&v, p.log.storage.Producers().Holds(b))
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
	accepted := p.log.editor.WithLog(func(now mem.Now, _ error) {
		if err := p.leader.appendMirrored(epoch, data, p.configured.Load(), now); err != nil {
			done(err)
			return
		}
		p.log.stats.bytes.Add(int64(len(data)))
		p.writer.awaitCommit(now.Mono+timeout, done)
	})
	if !accepted {
		done(errNotLeader)
	}
}

func (l *leader) appendMirrored(epoch wire.Epoch, data []byte, newest *Settings, now mem.Now) error {
	switch err := l.refusal(&Write{Acks: wire.AcksAll, Fenced: true, Epoch: epoch}); {
	case err != nil:
		return err
	case !newest.Mirrored:
		return errNotLeader
	case l.writer.full():
		return errTooManyAcks
	}
	err := l.log.appendReplicated(data, epoch, 0, now)
	if err != nil && !errors.Is(err, wire.ErrCorrupt) && definite(err) == nil {
		l.log.appendFailed(err, now)
	}
	return err
}

// omittedAborts are the abort markers that a sealed log leaves out. Otherwise a client that
// retries refused transactions would keep the log growing, and its mirror from catching up.
type omittedAborts struct {
	numbers  map[wire.ProducerID]int64 // the last of each producer
	idle     bool                      // the log has been sealed and without open transactions since it ended at idleFrom
	idleFrom wire.Offset
}

const maxOmittedAborts = 4096

var errTxnAborted = wire.Errorf(wire.CodeInvalidTxnState, "the transaction has been aborted")

// due reports whether markers may be left out: all that have ended a transaction are committed.
func (o *omittedAborts) due(sealed bool, v *View, l *localLog) bool {
	if !sealed || !l.usable() || !v.Ready() || len(l.view().OpenTxns()) > 0 {
		o.idle = false
	} else if !o.idle {
		o.idle, o.idleFrom = true, l.view().End()
	}
	return o.idle && v.Committed >= o.idleFrom
}

// add reports whether b is an abort marker that may be left out.
func (o *omittedAborts) add(b wire.Batch) bool {
	m, ok := b.Marker()
	last, known := o.numbers[m.Producer]
	if !ok || m.Commit || !known && len(o.numbers) >= maxOmittedAborts {
		return false
	}
	if o.numbers == nil {
		o.numbers = map[wire.ProducerID]int64{}
	}
	o.numbers[m.Producer] = max(last, m.Number)
	return true
}

// ended reports whether w was verified for a transaction whose marker was left out. It can arrive after the log is unsealed.
func (o *omittedAborts) ended(w *Write) bool {
	if len(o.numbers) == 0 || w.Rules.Txn == 0 {
		return false
	}
	id, _, _ := w.Batch.Producer()
	return w.Rules.Txn <= o.numbers[id]
}
