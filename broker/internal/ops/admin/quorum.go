package admin

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Quorum describes the replication of the metadata log.
type Quorum struct {
	Leader  wire.NodeID
	Term    int64
	End     wire.Offset    // of the committed entries
	Members []QuorumMember // every broker, ascending by id
}

// A QuorumMember is a broker as a replica of the metadata log.
type QuorumMember struct {
	Node  wire.NodeID
	Voter bool
	End   wire.Offset // of the entries that it has applied; -1: it does not respond
}

// Quorum asks each broker how much of the metadata it has applied.
func (s *Service) Quorum(done func(*Quorum, error)) {
	s.Node.Barrier(func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		image, c := s.Node.Image(), s.Node.Coord()
		brokers := image.Brokers()
		// End leaves out the barrier's own entry, which would show as lag.
		q := &Quorum{c.Controller(), int64(c.Status().Term), image.Version(), make([]QuorumMember, len(brokers))}
		responded := work.Countdown(len(brokers)+1, func() { done(q, nil) })
		defer responded()
		for n, b := range brokers {
			m, resp := &q.Members[n], new(peer.BrokerHeartbeatResponse)
			*m = QuorumMember{b.Node, slices.Contains(c.Voters(), b.Node), q.End}
			if b.Node == q.Leader || b.Node == s.Node.ID() {
				responded()
				continue
			}
			s.ask(image, b.Node, &peer.BrokerHeartbeatRequest{}, resp, func(err error) {
				if m.End = -1; err == nil {
					m.End = min(resp.Applied+1, q.End)
				}
				responded()
			})
		}
	})
}
