package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// txnFlushes is a leader's account of the transactional batches that it acknowledges before they
// are flushed. It covers one leader epoch, because every replica flushes them when that ends.
// The event loop owns it.
type txnFlushes struct {
	producers map[wire.ProducerID]bool // until its marker: true after a write with DeferFlush, false after FlushTxn
	end       wire.Offset              // of the last such batch; 0: there is none
	awaited   wire.Offset              // a follower counts only with its flushed offset until that is here
	waiting   pending.Acks             // calls of FlushTxn
}

// defers takes each appended write in order, and reports whether its flush can wait.
func (t *txnFlushes) defers(w *Write, epoch wire.Epoch) bool {
	if !w.Batch.Transactional() {
		return false
	}
	producer, _, _ := w.Batch.Producer()
	switch defers, known := t.producers[producer]; {
	case w.Batch.Control() && w.DeferFlush: // it begins the transaction
		return false
	case w.Batch.Control():
		delete(t.producers, producer)
		return false
	case !known && w.DeferFlush && w.Epoch == epoch:
		t.set(producer, true)
	case !defers:
		return false
	}
	t.end = w.Batch.NextOffset()
	return true
}

func (t *txnFlushes) set(producer wire.ProducerID, defers bool) {
	if t.producers == nil {
		t.producers = map[wire.ProducerID]bool{}
	}
	t.producers[producer] = defers
}

// deferFrom returns the value for peer.ReplicaResult.
func (l *leader) deferFrom() wire.Offset {
	if l.writer.txns.end == 0 {
		return 0
	}
	return max(l.log.flush.Required(), l.writer.txns.awaited, l.tracker.EpochStart, 1)
}

// endDeferrals is for every replica at the end of a leader epoch.
func (wr *writer) endDeferrals() {
	wr.log.flush.RequireDeferred(wr.log.flush.End())
	t := &wr.txns
	t.producers, t.end, t.awaited = nil, 0, 0
	t.waiting.Fail(errSteppedDown)
}

// FlushTxn calls done once all in-sync replicas have flushed every transactional batch that has
// been acknowledged. Later ones of the producer's transaction are not deferred.
// It fails unless this node leads in epoch. The rules of Write.Done apply to done.
func (p *Partition) FlushTxn(producer wire.ProducerID, epoch wire.Epoch, timeout time.Duration, done func(error)) {
	accepted := p.log.editor.WithLog(func(now mem.Now, err error) {
		switch t := &p.writer.txns; {
		case err != nil:
			done(err)
		case !p.role.leadsIn(epoch):
			done(errNotLeader)
		case t.waiting.Len() == t.waiting.Cap():
			done(errTooManyAcks)
		default:
			t.set(producer, false)
			t.awaited = t.end
			p.log.flush.RequireDeferred(t.end)
			p.source.MarkChanged()
			t.waiting.Push(pending.Ack{
				End:      max(t.end, p.leader.tracker.EpochStart),
				All:      true,
				Deadline: now.Mono + timeout,
				Done:     func(_ storage.Appended, err error) { done(err) },
			})
		}
	})
	if !accepted {
		done(errNotLeader)
	}
}

// completeFlushes takes the result of commitBound. Unlike the high watermark, that falls while a flush is awaited.
func (l *leader) completeFlushes(bound wire.Offset, now mem.Now) {
	if waiting := &l.writer.txns.waiting; waiting.Len() > 0 {
		waiting.Complete(&l.log.flush.State, bound, now)
		waiting.Expire(now)
	}
}
