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

// omittedAborts holds, by producer, the number of the last abort marker that a sealed log has left out. Otherwise
// a client that retries refused transactions would keep the log growing, and its mirror from catching up.
type omittedAborts map[wire.ProducerID]int64

const maxOmittedAborts = 4096

var errTxnAborted = wire.Errorf(wire.CodeInvalidTxnState, "the transaction has been aborted")

// add reports whether b is an abort marker that may be left out.
func (o *omittedAborts) add(b wire.Batch) bool {
	m, ok := b.Marker()
	last, known := (*o)[m.Producer]
	if !ok || m.Commit || !known && len(*o) >= maxOmittedAborts {
		return false
	}
	if *o == nil {
		*o = omittedAborts{}
	}
	(*o)[m.Producer] = max(last, m.Number)
	return true
}

// ended reports whether w was verified for a transaction whose marker was left out. It can arrive after the log is unsealed.
func (o omittedAborts) ended(w *Write) bool {
	if len(o) == 0 || w.Rules.Txn == 0 {
		return false
	}
	id, _, _ := w.Batch.Producer()
	return w.Rules.Txn <= o[id]
}

// hasNoTxns reports whether no transaction is open, and none awaits the commit of its marker.
func (p *Partition) hasNoTxns() bool {
	v := p.View()
	return p.log.usable() && v.Ready() && v.Stable == v.Committed && len(p.log.view().OpenTxns()) == 0
}
