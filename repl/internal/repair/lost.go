package repair

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Lost returns the damaged range at offset, if no in-sync replica could supply it.
func (r *Repairer) Lost(offset wire.Offset) (storage.CorruptRange, bool) {
	for _, d := range r.lost {
		if d.From <= offset && offset < d.To {
			return d, true
		}
	}
	return storage.CorruptRange{}, false
}

// The last in-sync replica asks this often, and at this interval, for an eligible one
// to take over before it gives up uncommitted records.
const maxSuccessorRequests, successorInterval = 10, 3 * time.Second

// A successorWait counts those requests.
type successorWait struct {
	highWatermark wire.Offset // stands still during one wait
	requests      int
	nextAt        time.Duration
}

// AwaitSuccessor reports whether a leader that has lost uncommitted records should
// keep waiting for another leader, and whether to ask for one again. It is called
// only when a follower needs those records: until then the wait delays nothing.
func (r *Repairer) AwaitSuccessor(highWatermark wire.Offset, now time.Duration) (wait, askAgain bool) {
	w := &r.successor
	if w.highWatermark != highWatermark {
		*w = successorWait{highWatermark: highWatermark}
	}
	askAgain = now >= w.nextAt && w.requests < maxSuccessorRequests
	if askAgain {
		w.requests++
		w.nextAt = now + successorInterval
	}
	return now < w.nextAt, askAgain
}

// Search asks donors, one after the other, for damaged records without changing the
// log; see repl.Partition.AskReplicas. Any goroutine may call it.
func (r *Repairer) Search(damage storage.CorruptRange, donors []wire.NodeID, salvage bool, done func(found []byte, lost storage.CorruptRange)) {
	if len(donors) == 0 {
		done(nil, damage)
		return
	}
	log := r.target.Publisher.FetchView().Log
	epoch, end := log.EpochEnd(log.EpochBefore(damage.From + 1))
	req := &peer.ReplicaReadRequest{ID: r.target.Name.ID, From: damage.From, To: min(damage.To, end), Epoch: epoch, Salvage: salvage}
	if cleaned := log.Cleaned(); cleaned > damage.From {
		req.Cleaned = cleaned
	}
	resp := new(peer.ReplicaReadResponse)
	r.peers.Read(donors[0], req, resp, func(body *mem.Buf, err error) {
		if body != nil {
			defer body.Release()
		}
		switch damage.To = min(req.To, resp.Next); {
		case err != nil:
		case len(resp.Data) > 0:
			done(slices.Clone(resp.Data), storage.CorruptRange{})
		case damage.From < damage.To:
			r.Search(damage, donors[1:], salvage, done)
		}
	})
}

// MayRepair reports whether d is damage of the log that no pass has given up. Any
// goroutine may call it.
func (r *Repairer) MayRepair(log *storage.View, d storage.CorruptRange) bool {
	d.From, d.To = max(d.From, log.Start()), min(d.To, log.End())
	lost := r.publishedLost.Load()
	return d.From < d.To && Covers(log.Damage(), d) && (lost == nil || !Covers(*lost, d))
}
