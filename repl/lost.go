package repl

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ConfirmLost asks every other replica, in sync or not, for records that are damaged
// on this one. If all answer that they lack the first, lost gets the leading part
// that none has. Otherwise it is not called.
func (p *Partition) ConfirmLost(damage storage.CorruptRange, replicas []wire.NodeID, lost func(storage.CorruptRange)) {
	i := slices.IndexFunc(replicas, func(n wire.NodeID) bool { return n != p.set.config.Self })
	if i < 0 {
		lost(damage)
		return
	}
	log := p.View().Log
	epoch, end := log.EpochEnd(log.EpochBefore(damage.From + 1))
	req, resp := &wire.ReplicaReadRequest{ID: p.id, From: damage.From, To: min(damage.To, end), Epoch: epoch}, new(wire.ReplicaReadResponse)
	p.set.config.Call(replicas[i], LaneCatchUp, req, resp, func(body *mem.Buf, err error) {
		if body != nil {
			body.Release()
		}
		if damage.To = min(req.To, resp.Next); err == nil && len(resp.Data) == 0 && damage.From < damage.To {
			p.ConfirmLost(damage, replicas[i+1:], lost)
		}
	})
}
