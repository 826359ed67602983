package repl

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// AskReplicas asks every other replica, in sync or not, for records that are damaged on
// this one. done gets the first batches from a replica that has them, or else the leading
// part of the range that none has. It is not called if a replica fails to respond.
// With salvage the replicas also search their own damaged ranges.
func (p *Partition) AskReplicas(damage storage.CorruptRange, replicas []wire.NodeID, salvage bool, done func(found []byte, lost storage.CorruptRange)) {
	i := slices.IndexFunc(replicas, func(n wire.NodeID) bool { return n != p.set.config.Self })
	if i < 0 {
		done(nil, damage)
		return
	}
	log := p.View().Log
	epoch, end := log.EpochEnd(log.EpochBefore(damage.From + 1))
	req, resp := &wire.ReplicaReadRequest{ID: p.id, From: damage.From, To: min(damage.To, end), Epoch: epoch, Salvage: salvage}, new(wire.ReplicaReadResponse)
	if cleaned := log.Cleaned(); cleaned > damage.From {
		req.Cleaned = cleaned
	}
	p.set.config.Call(replicas[i], LaneCatchUp, req, resp, func(body *mem.Buf, err error) {
		if body != nil {
			defer body.Release()
		}
		switch damage.To = min(req.To, resp.Next); {
		case err != nil:
		case len(resp.Data) > 0:
			done(slices.Clone(resp.Data), storage.CorruptRange{})
		case damage.From < damage.To:
			p.AskReplicas(damage, replicas[i+1:], salvage, done)
		}
	})
}
