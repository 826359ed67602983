package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	lagTimeout     = 3 * time.Second
	maxLagQueries  = 256 // per shard
	sampleInterval = 5 * time.Second
	keptSamples    = 120
)

// A lagQuery collects the lag of partitions from their leaders.
type lagQuery struct {
	outstanding int // 0 once it is finished
	timer       *shard.Timer
	done        func(error)
}

// queryLag fills in the lag of partitions, or a code where it is unknown. done gets
// an error only if the machine is closed.
func (s *machine) queryLag(partitions []wire.GroupPartition, done func(error)) {
	byLeader := map[wire.NodeID][]*wire.GroupPartition{}
	for i := range partitions {
		p := &partitions[i]
		p.Code = wire.CodeOffline
		if leader := s.config.Cluster.Leader(p.ID); leader != wire.NoNode {
			p.Code = wire.CodeTimeout
			byLeader[leader] = append(byLeader[leader], p)
		}
	}
	q := s.beginQuery(len(byLeader), lagTimeout, done)
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		s.askLeader(q, leader, byLeader[leader])
	}
}

// queryLag is like machine.queryLag, but counts only the unfinished records of a share group.
func (g *group) queryLag(partitions []wire.GroupPartition, done func(error)) {
	all, finish := g.appendQueries(nil, partitions)
	g.shard.queryLag(all, func(err error) {
		finish(all)
		done(err)
	})
}

// appendQueries appends what to ask for partitions: for a share group, also the offset at which each state
// ends. finish fills them in from the whole list, once that is measured.
func (g *group) appendQueries(all, partitions []wire.GroupPartition) (_ []wire.GroupPartition, finish func(all []wire.GroupPartition)) {
	first := len(all)
	type window struct {
		partition  int
		unfinished int64
	}
	var windows []window
	all = append(all, partitions...)
	for i := 0; g.isShare() && i < len(partitions); i++ {
		p := partitions[i]
		if st := g.offsets[p.ID].shareState(); p.Offset >= 0 && st.Next > p.Offset {
			windows = append(windows, window{i, st.Undelivered()})
			all = append(all, wire.GroupPartition{ID: p.ID, Offset: st.Next})
		}
	}
	return all, func(all []wire.GroupPartition) {
		copy(partitions, all[first:])
		for i, w := range windows {
			p := &partitions[w.partition]
			p.PartitionLag = shareLag(p.PartitionLag, all[first+len(partitions)+i].PartitionLag, w.unfinished)
		}
	}
}

// shareLag combines the lag from a share group's first unfinished record with the lag beyond
// its state. The unfinished records between the two count with the average size there.
func shareLag(first, beyond wire.PartitionLag, unfinished int64) wire.PartitionLag {
	if code := cmp.Or(first.Code, beyond.Code); code != wire.CodeOK {
		return wire.PartitionLag{Code: code}
	}
	lag := beyond
	between := first.Records - beyond.Records
	if unfinished = min(unfinished, between); unfinished > 0 { // retention may have deleted some
		lag.Records += unfinished
		lag.Bytes += int64(float64(max(first.Bytes-beyond.Bytes, 0)) * float64(unfinished) / float64(between))
		lag.Millis = first.Millis
	}
	return lag
}

func (s *machine) askLeader(q *lagQuery, leader wire.NodeID, partitions []*wire.GroupPartition) {
	req, resp := new(peer.PartitionLagRequest), new(peer.PartitionLagResponse)
	for _, p := range partitions {
		req.Offsets = append(req.Offsets, wire.GroupOffset{ID: p.ID, Offset: p.Offset})
	}
	s.callFor(q, leader, req, resp, func(err error) {
		for i, p := range partitions {
			if err != nil {
				p.Code = wire.CodeOf(err)
			} else if i < len(resp.Partitions) {
				p.PartitionLag = resp.Partitions[i]
			}
		}
	})
}

// beginQuery returns a query that ends after so many responses to callFor, or after the timeout.
func (s *machine) beginQuery(calls int, timeout time.Duration, done func(error)) *lagQuery {
	q := &lagQuery{outstanding: calls, done: done}
	s.queries = append(s.queries, q)
	q.timer = s.NewTimer(func() { s.finishQuery(q) })
	if calls == 0 {
		s.Post(func() { s.finishQuery(q) })
	} else {
		q.timer.Reset(timeout)
	}
	return q
}

// callFor sends one of the requests of q. use is not called once q has ended.
func (s *machine) callFor(q *lagQuery, leader wire.NodeID, req, resp wire.Message, use func(error)) {
	s.config.Cluster.Call(leader, req, resp, func(err error) {
		s.Post(func() {
			if q.outstanding == 0 {
				return
			}
			use(err)
			if q.outstanding--; q.outstanding == 0 {
				s.finishQuery(q)
			}
		})
	})
}

func (s *machine) finishQuery(q *lagQuery) {
	q.outstanding = 0
	q.timer.Stop()
	s.queries = slices.DeleteFunc(s.queries, func(other *lagQuery) bool { return other == q })
	q.done(nil)
}
