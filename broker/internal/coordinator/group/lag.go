package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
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

// queryLag is that of the machine, but counts only the unfinished records of a share group.
// For those it also measures each partition from the offset at which its state ends.
func (sh shares) queryLag(partitions []wire.GroupPartition, done func(error)) {
	g := sh.g
	if !g.isShare() {
		g.shard.queryLag(partitions, done)
		return
	}
	type window struct {
		partition  int
		unfinished int64
	}
	var windows []window
	all := slices.Clone(partitions)
	for i, p := range partitions {
		if st := g.offsets[p.ID].shareState(); p.Offset >= 0 && st.Next > p.Offset {
			windows = append(windows, window{i, st.Undelivered()})
			all = append(all, wire.GroupPartition{ID: p.ID, Offset: st.Next})
		}
	}
	g.shard.queryLag(all, func(err error) {
		copy(partitions, all)
		for i, w := range windows {
			p := &partitions[w.partition]
			p.PartitionLag = shareLag(p.PartitionLag, all[len(partitions)+i].PartitionLag, w.unfinished)
		}
		done(err)
	})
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
	req, resp := new(wire.PartitionLagRequest), new(wire.PartitionLagResponse)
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

func (s *machine) scheduleSampling(after time.Duration) {
	isRedrive := func(g *group) bool { return wire.IsDeadLetterTopic(g.name) }
	s.NewTimer(func() { s.sample(slices.DeleteFunc(sortedValues(s.groups), isRedrive)) }).Reset(after)
}

// sample measures one group at a time, which bounds the load on the leaders.
func (s *machine) sample(groups []*group) {
	if len(groups) == 0 {
		s.scheduleSampling(sampleInterval)
		return
	}
	g := groups[0]
	d := wire.GroupDescription{Partitions: g.partitions(nil)}
	all := d.Partitions
	if t := s.config.Cluster.Topic(wire.DeadLetterTopic(g.name)); t.ID != 0 { // a redrive trims what it has moved
		all = append(all, wire.GroupPartition{ID: wire.PartitionID{Topic: t.ID}, Offset: -1})
		d.Partitions = all[:len(all)-1]
	}
	shares{g}.queryLag(all, func(err error) {
		if err != nil {
			return
		}
		if total, complete := d.Lag(); complete {
			g.history = appendBounded(g.history, wire.LagSample{Time: s.Now().Wall, Lag: total}, keptSamples)
		}
		if g.state != wire.GroupDead {
			g.followLogStarts(d.Partitions)
			shares{g}.sampleProgress(d.Partitions)
			s.stats.set(g.summary(), g.retries, d.Partitions, all[len(d.Partitions):])
		}
		s.sample(groups[1:])
	})
}
