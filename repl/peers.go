package repl

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A Lane is one of the two kinds of connection from a follower to a leader.
type Lane uint8

// Catch-up has a connection of its own, so that it never delays acks=all.
const (
	LaneSync    Lane = iota // replicas in or close to the ISR; never throttled
	LaneCatchUp             // other replicas, and repair
)

// A transport is SetConfig.Call as a fetch.Transport.
type transport struct{ config *SetConfig }

func (t transport) Call(to wire.NodeID, lane fetch.Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	t.config.Call(to, Lane(lane), req, resp, done)
}

// PeerAPIs returns the APIs that ServePeer handles.
func PeerAPIs() []wire.API { return []wire.API{peer.APIReplicaFetch, peer.APIReplicaRead} }

// ServePeer handles another replica's request. It does not wait for the disk.
func (s *Set) ServePeer(c *rpc.Call) {
	serve := s.fetchServer.Serve
	if c.API == peer.APIReplicaRead {
		serve = s.serveRead
	}
	if err := serve(c); err != nil {
		c.ReplyError(err)
	}
}

// serveRead gives another replica batches for a repair.
func (s *Set) serveRead(c *rpc.Call) error {
	var req peer.ReplicaReadRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	p := s.get(req.ID)
	if p == nil {
		return errDropped
	}
	return s.repairServer.Serve(c, &req, p.donor)
}

// source returns what fetch sessions see of a partition, or nil if it is not hosted.
func (s *Set) source(id wire.PartitionID) *fetch.Source {
	if p := s.get(id); p != nil {
		return &p.source
	}
	return nil
}

// FetchedBy reports whether node is fetching a partition from this node in the given
// leader epoch. The partition need not be open here.
func (s *Set) FetchedBy(id wire.PartitionID, node wire.NodeID, epoch wire.Epoch) bool {
	return s.fetchServer.FetchedBy(id, node, epoch)
}

// SetCatchUpRate limits the bytes per second that this node fetches for new replicas
// outside the ISR; 0 removes the limit. It takes
// effect with the next request.
func (s *Set) SetCatchUpRate(rate int64) { s.fetchClient.SetCatchUpRate(rate) }

// SetFetchers sets the number of sessions for each leader and data directory, up to 16. With 0 it follows
// SetConfig.Cores, the directories and SetPeers. Either is lowered to stay within 256 sessions in all,
// at last to one for each leader. Partitions move at once.
func (s *Set) SetFetchers(n int) { s.fetchClient.Resize(func(z *fetch.Sizing) { z.PerDisk = n }) }

// SetPeers says how many other brokers share most of this node's partitions, and how many more share a few.
func (s *Set) SetPeers(peers, others int) {
	s.fetchClient.Resize(func(z *fetch.Sizing) { z.Peers, z.Others = peers, others })
}

// SilentLeaders returns, in order, the brokers that have not responded for a session
// timeout even to fetches that ask for no records.
func (s *Set) SilentLeaders() (nodes []wire.NodeID) { return s.fetchClient.SilentLeaders() }

// SetParking says whether idle fetches, of this node and of its followers, may wait for seconds.
// A leader is then slower to notice that a follower has gone, so turn it off at the first sign
// of what may lead to SetStale. It is off at first.
func (s *Set) SetParking(on bool) {
	s.fetchClient.SetParking(on)
	s.fetchServer.SetParking(on)
}

// ReplicatesWith reports whether this node and another exchange more than parked fetches, or fail to.
func (s *Set) ReplicatesWith(other wire.NodeID) bool {
	return s.fetchServer.Active(other) || s.fetchClient.Active(other)
}

// WantedCompaction returns the offset up to which this replica must be compacted
// before it can serve another one's repair, or -1. Any goroutine may call it.
func (p *Partition) WantedCompaction() wire.Offset { return p.donor.WantedCompaction() }

// RequestRepair starts the repair of damage that a read has met, and reports whether
// another replica may still supply it. Any goroutine may call it.
func (p *Partition) RequestRepair(damage storage.CorruptRange) bool {
	p.publisher.ReportDamage()
	return len(p.role.newest.Load().Replicas) > 1 && p.repairer.MayRepair(p.View().Log, damage)
}

// AskReplicas asks every other replica, in sync or not, for records that are damaged on
// this one. done gets the first batches from a replica that has them, or else the leading
// part of the range that none has. It is not called if a replica fails to respond.
// With salvage the replicas also search their own damaged ranges.
func (p *Partition) AskReplicas(damage storage.CorruptRange, replicas []wire.NodeID, salvage bool, done func(found []byte, lost storage.CorruptRange)) {
	donors := slices.DeleteFunc(slices.Clone(replicas), func(n wire.NodeID) bool { return n == p.role.self })
	p.repairer.Search(damage, donors, salvage, done)
}
