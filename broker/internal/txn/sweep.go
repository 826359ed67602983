package txn

import (
	"iter"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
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
				overdue = append(overdue, func() { a.resolve(partition, view.Epoch, t) })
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

// resolve leaves failures to the next sweep.
func (a *Participant) resolve(partition *repl.Partition, epoch wire.Epoch, t storage.OpenTxn) {
	node := a.Coordinator(shardOf(t.Producer))
	if node == wire.NoNode {
		return
	}
	req := &wire.ResolveTxnRequest{Producer: t.Producer, Epoch: t.Epoch, Previous: t.Previous, Partition: partition.ID()}
	var resp wire.ResolveTxnResponse
	a.Net.Call(node, peer.Service, req, &resp, func(err error) {
		if err != nil || resp.State.Active() {
			return
		}
		// If the real marker has arrived meanwhile, this one has no effect.
		w := a.markerWrite(wire.Marker{Producer: t.Producer, Epoch: t.Epoch, Commit: resp.State == wire.TxnCommitted}, partition.ID())
		w.Fenced, w.Epoch, w.Rules.Offset = true, epoch, t.First
		w.Done = func(at storage.Appended, err error) {
			if err == nil && at.First >= 0 {
				a.Resolved(partition, t, resp.State)
			}
		}
		partition.Submit([]repl.Write{w})
	})
}
