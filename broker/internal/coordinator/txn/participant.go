package txn

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxWaitingWrites bounds the requests of one producer that wait for one
// partition's verification. The produce memory budget bounds their sum.
const maxWaitingWrites = 64

var (
	errNoCoordinator = wire.Errorf(wire.CodeConcurrentTxn, "the transaction's coordinator has no leader")
	errVerifying     = &wire.Error{Code: wire.CodeBusy, Message: "too many writes wait for the transaction coordinator", RetryAfter: 50 * time.Millisecond}
	errMixed         = wire.Errorf(wire.CodeInvalidRequest, "a transactional request needs acks=all and holds only transactional batches of one producer")
)

// A Participant is a broker's side of transactions as the leader of partitions.
// Set its fields before use. Its methods do not block and, except for Sweep, may
// be called from any goroutine.
type Participant struct {
	Net peernet.Caller
	Now func() mem.Now
	// Shards returns the number of coordinator shards, 0 before their first use.
	Shards func() int
	// Coordinator returns the leader of a shard, or wire.NoNode.
	Coordinator func(shard int32) wire.NodeID
	// Leader returns a partition that this broker leads.
	Leader func(wire.PartitionID) (*repl.Partition, error)
	// Submit passes a producer's writes on to their partition.
	Submit func(*repl.Partition, []repl.Write)
	// LossEpoch returns the newest leader epoch of a partition that may have begun
	// without some committed records.
	LossEpoch func(wire.PartitionID) wire.Epoch
	// DefersFlush reports whether a partition's writes may be acknowledged before they are flushed.
	DefersFlush func(wire.PartitionID) bool
	// Internal holds the coordinators that take part in transactions, by their
	// topic. They are told the outcome instead of getting a marker.
	Internal map[wire.TopicID]EndFunc
	// Resolved reports that a transaction whose marker was lost has been ended.
	Resolved func(p *repl.Partition, txn storage.OpenTxn, outcome wire.TxnState)

	mu      sync.Mutex
	waiting map[stream][]pendingWrite // an entry exists while its first write is handled

	swept     map[stream]wire.Offset // the transactions that the last Sweep saw
	sweepNext int                    // where it stopped asking
}

// An EndFunc applies the outcome of a transaction in one shard of a coordinator.
type EndFunc func(shard int32, producer wire.ProducerID, number int64, commit bool, done func(error))

// A stream is one producer's writes to one partition.
type stream struct {
	producer  wire.ProducerID
	partition wire.PartitionID
}

type pendingWrite struct {
	producer  Producer
	partition *repl.Partition
	writes    []repl.Write
}

// Verify has the coordinator add a partition to p's transaction (V2) or check
// that it is there (V1), and returns the transaction's number. Failures that may
// pass are reported as CONCURRENT_TXN, since the caller has written nothing.
func (a *Participant) Verify(p Producer, id wire.PartitionID, done func(number int64, err error)) {
	a.VerifyFor(AnyTopic, p, id, done)
}

// VerifyFor is Verify for a delay shard that is about to change the records of target.
func (a *Participant) VerifyFor(target wire.TopicID, p Producer, id wire.PartitionID, done func(number int64, err error)) {
	a.join(p, peer.JoinTxnRequest{Partition: id, Target: target}, func(resp peer.JoinTxnResponse, err error) { done(resp.Number, err) })
}

func (a *Participant) join(p Producer, req peer.JoinTxnRequest, done func(peer.JoinTxnResponse, error)) {
	var resp peer.JoinTxnResponse
	node := wire.NoNode
	if n := a.Shards(); n > 0 {
		node = a.Coordinator(wire.ShardOf(p.TxnID, n))
	}
	switch {
	case p.ID < wire.FirstTxnProducer:
		done(resp, errUnknown)
	case node == wire.NoNode:
		done(resp, errNoCoordinator)
	default:
		req.Producer, req.VerifyOnly = p.Wire(), p.Protocol == V1
		a.Net.Call(node, peernet.Service, &req, &resp, func(err error) {
			if code := wire.CodeOf(err); code.Retriable() && code != wire.CodeConcurrentTxn {
				err = wire.Errorf(wire.CodeConcurrentTxn, "transaction coordinator on broker %d: %v", node, err)
			}
			done(resp, err)
		})
	}
}

// Intercept takes over writes that need verification, or that must queue behind
// others that do. If it returns false, the transaction is already open in the
// partition and the caller appends them itself.
func (a *Participant) Intercept(txnID string, protocol Protocol, partition *repl.Partition, writes []repl.Write) bool {
	w := pendingWrite{Producer{TxnID: txnID, Protocol: protocol}, partition, writes}
	w.producer.ID, w.producer.Epoch, _ = writes[0].Batch.Producer()
	if slices.ContainsFunc(writes, w.foreign) {
		a.finish(w, 0, errMixed)
		return true
	}
	key := stream{w.producer.ID, partition.ID()}
	switch ahead := a.enqueue(key, w); {
	case ahead < 0:
		return false
	case ahead == 0:
		a.verifyFirst(key, w)
	case ahead >= maxWaitingWrites:
		a.finish(w, 0, errVerifying)
	}
	return true
}

func (w pendingWrite) foreign(write repl.Write) bool {
	id, epoch, _ := write.Batch.Producer()
	return !write.Batch.Transactional() || write.Acks != wire.AcksAll || w.producer.identity() != identity{id, epoch}
}

// enqueue returns how many requests are ahead of w, or -1 if it need not wait.
func (a *Participant) enqueue(key stream, w pendingWrite) (ahead int) {
	view := w.partition.View()
	open := slices.ContainsFunc(view.Log.OpenTxns(), func(t storage.OpenTxn) bool {
		if w.producer.identity() != (identity{t.Producer, t.Epoch}) {
			return false
		}
		// A restore may have undone t's marker, and nothing in a V1 write shows that it
		// belongs to the next transaction. So t is believed only in its own leader epoch.
		return !a.afterLoss(key.partition, view, t) && (w.producer.Protocol == V2 || view.Log.EpochBefore(t.First+1) == view.Epoch)
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	queue := a.waiting[key]
	if len(queue) == 0 && open {
		return -1
	}
	if a.waiting == nil {
		a.waiting = map[stream][]pendingWrite{}
	}
	if len(queue) < maxWaitingWrites {
		a.waiting[key] = append(queue, w)
	}
	return len(queue)
}

// verifyFirst verifies the sender of the stream's first request, and applies
// the result to the requests of that sender which follow it.
func (a *Participant) verifyFirst(key stream, first pendingWrite) {
	p := first.producer
	req := peer.JoinTxnRequest{Partition: key.partition, DefersFlush: a.DefersFlush(key.partition), LeaderEpoch: first.partition.View().Epoch, CanFlushEach: true}
	verified := func(resp peer.JoinTxnResponse, err error) {
		number := resp.Number
		w, ok := a.advance(key, 0)
		for ; ok && w.producer == p; w, ok = a.advance(key, 1) {
			if err == nil && p.Protocol == V1 && number > 1 {
				w.writes = slices.Concat([]repl.Write{a.numberWrite(p, key.partition, number-1)}, w.writes)
			}
			for i := range w.writes {
				if write := &w.writes[i]; !write.Fenced || write.Epoch == req.LeaderEpoch {
					write.DeferFlush, write.Epoch = req.DefersFlush && !resp.FlushEach, req.LeaderEpoch
				}
			}
			a.finish(w, number, err)
		}
		if ok {
			a.verifyFirst(key, w)
		}
	}
	a.settle(first.partition, p.ID, func(err error) {
		if err != nil {
			verified(peer.JoinTxnResponse{}, wire.Errorf(wire.CodeConcurrentTxn, "an earlier transaction may still be open: %v", err))
			return
		}
		a.join(p, req, verified)
	})
}

// numberWrite returns a marker that ends nothing. V1 transactions share an epoch, so only
// the number of the marker before them tells them apart. The partition appends this one
// if it lacks that of the previous transaction: it took no part, or has lost it.
func (a *Participant) numberWrite(p Producer, id wire.PartitionID, previous int64) repl.Write {
	w := a.markerWrite(wire.Marker{Producer: p.ID, Epoch: p.Epoch, Number: previous}, id)
	w.Done = func(storage.Appended, error) {} // it shares one append with the writes that follow
	return w
}

// advance drops n requests of a stream and returns the next.
func (a *Participant) advance(key stream, n int) (w pendingWrite, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	queue := a.waiting[key][n:]
	if len(queue) == 0 {
		delete(a.waiting, key)
		return w, false
	}
	a.waiting[key] = queue
	return queue[0], true
}

// finish submits the writes, or fails them with err.
func (a *Participant) finish(w pendingWrite, number int64, err error) {
	if err == nil {
		for i := range w.writes {
			w.writes[i].Rules.Txn = number
		}
		a.Submit(w.partition, w.writes)
		return
	}
	for _, write := range w.writes {
		if write.Body != nil {
			write.Body.Release()
		}
		write.Done(storage.Appended{First: -1, Last: -1}, err)
	}
}

// WriteMarkers ends a transaction in partitions that this broker leads, and
// returns those where that is replicated. The coordinator retries the others.
func (a *Participant) WriteMarkers(m wire.Marker, ids []wire.PartitionID, done func(marked []wire.PartitionID)) {
	each(ids, func(id wire.PartitionID, done func(error)) { a.writeMarker(m, id, done) }, done)
}

// Flush has the replicas of partitions that this broker leads flush a producer's transactional
// records, and returns those where that is done. The coordinator retries the others.
func (a *Participant) Flush(producer wire.ProducerID, all []peer.LedPartition, done func(flushed []peer.LedPartition)) {
	each(all, func(led peer.LedPartition, done func(error)) {
		partition, err := a.Leader(led.ID)
		if err != nil {
			done(err)
			return
		}
		partition.FlushTxn(producer, led.Epoch, 5*markerTimeout, done)
	}, done)
}

// each starts f for all items, and passes done those for which it has succeeded.
func each[T any](items []T, f func(T, func(error)), done func([]T)) {
	if len(items) == 0 {
		done(nil)
		return
	}
	var mu sync.Mutex
	var succeeded []T
	left := len(items)
	for _, item := range items {
		f(item, func(err error) {
			mu.Lock()
			if err == nil {
				succeeded = append(succeeded, item)
			}
			left--
			last := left == 0
			mu.Unlock()
			if last {
				done(succeeded)
			}
		})
	}
}

func (a *Participant) writeMarker(m wire.Marker, id wire.PartitionID, done func(error)) {
	if end := a.Internal[id.Topic]; end != nil {
		end(id.Partition, m.Producer, m.Number, m.Commit, done)
		return
	}
	partition, err := a.Leader(id)
	if err != nil {
		done(err)
		return
	}
	w := a.markerWrite(m, id)
	w.Done = func(_ storage.Appended, err error) {
		if wire.CodeOf(err) == wire.CodeFencedProducer {
			err = nil // a partition accepts a newer epoch only when no transaction is open
		}
		done(err)
	}
	a.settle(partition, m.Producer, func(err error) {
		if err != nil {
			done(err)
			return
		}
		partition.Submit([]repl.Write{w})
	})
}

func (a *Participant) markerWrite(m wire.Marker, id wire.PartitionID) repl.Write {
	now := a.Now()
	return repl.Write{Batch: m.Batch(id, now.Wall), Acks: wire.AcksAll, Deadline: now.Mono + 5*markerTimeout}
}
