package txn

import (
	"iter"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// SweepInterval is how often Sweep is to be called.
const SweepInterval = 3 * time.Second

// maxSweepCalls keeps one sweep from filling the connections to other brokers.
const maxSweepCalls = 256

// Sweep asks the coordinators about the transactions that have stayed open in
// the given partitions since the last call, and ends those that no coordinator
// will. They arise when a log loses acknowledged records, as in an unclean
// election. Calls must not overlap.
func (a *Participant) Sweep(led iter.Seq[*repl.Partition]) {
	seen := map[stream]wire.Offset{}
	var overdue []func()
	for partition := range led {
		view := partition.View()
		for _, t := range view.Log.OpenTxns() {
			key := stream{t.Producer, partition.ID()}
			if first, ok := a.swept[key]; ok && first == t.First {
				overdue = append(overdue, func() { a.resolve(partition, view, t, func(error) {}) }) // the next sweep retries
			}
			seen[key] = t.First
		}
	}
	a.swept = seen
	for range min(len(overdue), maxSweepCalls) {
		a.sweepNext = (a.sweepNext + 1) % len(overdue)
		overdue[a.sweepNext]()
	}
}

// afterLoss reports whether the partition may have lost t's marker.
func (a *Participant) afterLoss(id wire.PartitionID, view *repl.View, t storage.OpenTxn) bool {
	return view.Log.EpochBefore(t.First+1) < a.LossEpoch(id)
}

// settle ends a producer's open transaction if its marker was lost, so that the
// writes or the marker of a later one cannot take it over.
func (a *Participant) settle(partition *repl.Partition, producer wire.ProducerID, done func(error)) {
	view := partition.View()
	for _, t := range view.Log.OpenTxns() {
		if t.Producer == producer && a.afterLoss(partition.ID(), view, t) {
			a.resolve(partition, view, t, done)
			return
		}
	}
	done(nil)
}

// resolve ends t, unless its coordinator is going to.
func (a *Participant) resolve(partition *repl.Partition, view *repl.View, t storage.OpenTxn, done func(error)) {
	node := a.Coordinator(ShardOf(t.Producer))
	if node == wire.NoNode {
		done(errNoCoordinator)
		return
	}
	req := &peer.ResolveTxnRequest{Producer: t.Producer, Epoch: t.Epoch, Previous: t.Previous, Partition: partition.ID(),
		AfterLoss: a.afterLoss(partition.ID(), view, t)}
	var resp peer.ResolveTxnResponse
	a.Net.Call(node, peernet.Service, req, &resp, func(err error) {
		if err != nil || resp.State.Active() {
			done(err)
			return
		}
		// If the real marker has arrived meanwhile, this one has no effect.
		w := a.markerWrite(wire.Marker{Producer: t.Producer, Epoch: t.Epoch, Commit: resp.State == wire.TxnCommitted,
			Number: resp.Number, CoordinatorEpoch: resp.CoordinatorEpoch}, partition.ID())
		w.Fenced, w.Epoch, w.Rules.Offset = true, view.Epoch, t.First
		w.Done = func(at storage.Appended, err error) {
			if err == nil && at.First >= 0 {
				a.Resolved(partition, t, resp.State)
			}
			done(err)
		}
		partition.Submit([]repl.Write{w})
	})
}
