package group

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// gatherTime is how long the first members of a pool get one leader each, since more may be starting.
	gatherTime = 3 * time.Second
	// youngTime is how long after that a member with several leaders expects to lose some.
	youngTime = 10 * time.Second
	// maxAlertMembers bounds the pools whose idle members all await a move with short heartbeats.
	maxAlertMembers = 100
)

// A shareLayout says which broker leads each partition of a topic.
type shareLayout struct {
	Topic
	leaders  []wire.NodeID
	byLeader map[wire.NodeID][]int32
}

// A pool is the members that have one subscription. It covers all partitions of that by itself.
type pool struct {
	key     string
	topics  []string
	seats   []*seat
	loads   []*leaderLoad // ascending by leader
	version int           // counts the changes of its topics' layouts

	began     time.Duration
	gathering bool
	stale     bool // plan must run
	uneven    bool // members may soon move, or are helping
	// untold has the leaders whose partitions no member has been sent yet. Meanwhile no member
	// loses a partition, which would go unread until another member's heartbeat.
	untold map[wire.NodeID]bool
}

// A seat is a member's part in a pool.
type seat struct {
	placement
	pool    *pool
	holder  uint64 // as in state.Holder
	stalled bool   // it has left records waiting, and has held no lock since
	silent  bool   // it has missed a heartbeat; its session lasts much longer
	silence *shard.Timer

	target     []wire.GroupTopic  // the partitions from which it takes new records; never modified
	leaving    []wire.PartitionID // further partitions, where it has locks; see share_leaving.go
	hurryUntil time.Duration      // see leavingHurry

	// The last assignment, which is never modified, and what it was made from.
	sent        []wire.GroupTopic
	sentLeaders []wire.NodeID
	sentVersion int
	sentWidth   int
	keeps       bool // target also has the partitions of the target before

	width int // how many leaders it may be fetching from
}

// leaders returns the most leaders in an assignment that a member may still be using, or 0.
func (g *shareGroup) leaders() int32 { return int32(len(g.widths)) }

func (g *shareGroup) setWidth(s *seat, width int) {
	for len(g.widths) < width {
		g.widths = append(g.widths, 0)
	}
	if s.width > 0 {
		g.widths[s.width-1]--
	}
	if width > 0 {
		g.widths[width-1]++
	}
	s.width = width
	for len(g.widths) > 0 && g.widths[len(g.widths)-1] == 0 {
		pop(&g.widths)
	}
}

// seat moves a member to the pool of its subscription. A new epoch must follow.
func (g *shareGroup) seat(m *shareMember) {
	s := &seat{placement: placement{helps: wire.NoNode}, holder: queue.Hash([]byte(m.id))}
	s.silence = g.shard.NewTimer(func() { s.setSilent(true) })
	if m.seat != nil {
		s.leaders = m.seat.leaders
		g.setWidth(s, m.seat.width)
		g.unseat(m)
	}
	if g.pools == nil {
		g.pools, g.seats = map[string]*pool{}, map[uint64]*seat{}
	}
	key := string(appendList(nil, m.topics))
	if g.pools[key] == nil {
		g.pools[key] = &pool{key: key, topics: m.topics, began: g.shard.Now().Mono, gathering: len(s.leaders) == 0}
	}
	m.seat, s.pool = s, g.pools[key]
	g.seats[s.holder] = s
	s.pool.seats, s.pool.stale = append(s.pool.seats, s), true
}

// unseat takes a member out of its pool. A member that was just loaded has no seat yet.
func (g *shareGroup) unseat(m *shareMember) {
	s := m.seat
	if s == nil {
		return
	}
	g.setWidth(s, 0)
	s.silence.Stop()
	delete(g.seats, s.holder)
	p := s.pool
	p.seats = slices.DeleteFunc(p.seats, func(other *seat) bool { return other == s })
	m.seat, p.stale = nil, true
	if len(p.seats) == 0 {
		delete(g.pools, p.key)
	}
	if len(g.pools) == 0 {
		g.layouts, g.locks = nil, nil
	}
}

func (g *shareGroup) awaitHeartbeat(s *seat) {
	s.setSilent(false)
	s.silence.Reset(SettingsOf(g.shard.config.Image(), g.name).Share().Interval * 3 / 2)
}

// fixStarts makes the leaders of a new pool apply share.auto.offset.reset now. Otherwise the
// records that are written while it gathers would count as older than the group.
func (g *shareGroup) fixStarts(p *pool) {
	if len(p.seats) > 1 || len(p.loads) < 2 {
		return
	}
	for _, l := range p.loads {
		req := &peer.ResumeSharesRequest{Group: g.name}
		for _, t := range g.partitionsAt(p, []wire.NodeID{l.leader}, nil) {
			for _, n := range t.Partitions {
				id := wire.PartitionID{Topic: t.ID, Partition: n}
				if o, known := g.offsets[id]; !known || o.next < 0 {
					req.Partitions = append(req.Partitions, id)
				}
			}
		}
		if len(req.Partitions) > 0 && l.leader != wire.NoNode {
			g.shard.config.Cluster.Call(l.leader, req, new(peer.ResumeSharesResponse), func(error) {}) // or else the first fetch does it
		}
	}
}

// afterLoad seats each member at its stored leaders.
func (g *shareGroup) afterLoad() {
	members := sortedAs[*shareMember](g.group)
	for _, m := range members {
		g.seat(m)
		g.awaitHeartbeat(m.seat)
	}
	g.beginEpoch()
	for _, m := range members {
		s, p := m.seat, m.seat.pool
		s.leaders, p.gathering = decodeLeaders(m.storedLeaders), false
		had := s.leaders
		if len(had) == 0 || slices.ContainsFunc(had, func(id wire.NodeID) bool { return p.load(id) == nil }) {
			had = g.leadersOf(p) // its partitions may be anywhere
		}
		s.target = g.partitionsAt(p, had, nil)
		s.sent = s.target
		g.setWidth(s, len(p.loads))
	}
}

func encodeLeaders(leaders []wire.NodeID) (b []byte) {
	for _, id := range leaders {
		b = binary.BigEndian.AppendUint32(b, uint32(id))
	}
	return b
}

func decodeLeaders(b []byte) (leaders []wire.NodeID) {
	for ; len(b) >= 4; b = b[4:] {
		leaders = append(leaders, wire.NodeID(binary.BigEndian.Uint32(b)))
	}
	return leaders
}

// newShareLayout counts a partition without a leader with its last one, or else with another of the topic.
func newShareLayout(t Topic, old shareLayout, cluster Cluster) shareLayout {
	l := shareLayout{Topic: t, leaders: make([]wire.NodeID, t.Partitions), byLeader: map[wire.NodeID][]int32{}}
	fallback := wire.NoNode
	for n := range l.leaders {
		l.leaders[n] = cluster.Leader(wire.PartitionID{Topic: t.ID, Partition: int32(n)})
		if l.leaders[n] != wire.NoNode {
			fallback = l.leaders[n]
		} else if n < len(old.leaders) {
			l.leaders[n] = old.leaders[n]
		}
	}
	for n := range l.leaders {
		if l.leaders[n] == wire.NoNode {
			l.leaders[n] = fallback
		}
		l.byLeader[l.leaders[n]] = append(l.byLeader[l.leaders[n]], int32(n))
	}
	return l
}

// followLeaders brings the pools up to date with g.topics, and with the leaders of the touched topics.
func (g *shareGroup) followLeaders(touched map[string]bool) {
	layouts, changed := make(map[string]shareLayout, len(g.topics)), map[string]bool{}
	for name, t := range g.topics {
		old := g.layouts[name]
		layouts[name] = old
		if old.ID != 0 && old.ID != t.ID { // no save will remove the locks in a deleted topic from the index
			g.locks = nil
		}
		if old.Topic != t || touched[name] {
			layouts[name] = newShareLayout(t, old, g.shard.config.Cluster)
			changed[name] = old.Topic != t || !slices.Equal(old.leaders, layouts[name].leaders)
		}
	}
	g.layouts = layouts
	for _, p := range g.pools {
		if p.version > 0 && !slices.ContainsFunc(p.topics, func(name string) bool { return changed[name] }) {
			continue
		}
		p.setLeaders(g.leadersOf(p))
		for _, s := range p.seats {
			if s.sent != nil { // a client follows its partitions to their new leaders
				g.setWidth(s, len(p.loads))
			}
		}
	}
}

func (g *shareGroup) leadersOf(p *pool) (leaders []wire.NodeID) {
	for _, name := range p.topics {
		leaders = slices.AppendSeq(leaders, maps.Keys(g.layouts[name].byLeader))
	}
	slices.Sort(leaders)
	return slices.Compact(leaders)
}

// plan places the members anew if anything has changed.
func (p *pool) plan(now time.Duration) {
	if p.gathering && now-p.began >= gatherTime {
		p.gathering, p.stale = false, true
	}
	if !p.stale {
		return
	}
	p.stale, p.untold = false, map[wire.NodeID]bool{}
	members, demands := make([]*placement, len(p.seats)), make([]demand, len(p.loads))
	for i, s := range p.seats {
		members[i] = &s.placement
	}
	for i, l := range p.loads {
		demands[i], p.untold[l.leader] = l.demand, true
	}
	spread(members, demands, p.gathering)
	p.retryStalled()
	allAbsent := !slices.ContainsFunc(p.seats, func(s *seat) bool { return !s.absent })
	for _, s := range p.seats {
		for _, id := range s.leaders {
			if (allAbsent || !s.absent) && s.sentVersion == p.version && slices.Contains(s.sentLeaders, id) {
				delete(p.untold, id)
			}
		}
	}
}

// retryStalled sends the stalled members to a leader that is known to hand out records, since the fault may be their own leader's.
func (p *pool) retryStalled() {
	i := slices.IndexFunc(p.loads, func(l *leaderLoad) bool { return l.locked && l.backlog > 0 })
	for _, s := range p.seats {
		if i >= 0 && s.stalled && !slices.Contains(s.leaders, p.loads[i].leader) {
			s.helps = p.loads[i].leader
		}
	}
}

// assign brings s.sent up to date for a response, and reports whether it has changed.
func (g *shareGroup) assign(s *seat) bool {
	old, retargeted := s.sent, g.retarget(s)
	leaving := g.findLeaving(s)
	if !retargeted && slices.Equal(leaving, s.leaving) {
		return false
	}
	if len(leaving) > 0 && len(s.leaving) == 0 {
		s.hurryUntil = g.shard.Now().Mono + leavingHurry
	}
	s.leaving = leaving
	s.sent, s.sentWidth = g.withLeaving(s), len(s.sentLeaders)
	if s.keeps || len(leaving) > 0 {
		s.sentWidth = g.countLeaders(s.sent)
	}
	g.setWidth(s, max(s.width, s.sentWidth))
	return !slices.EqualFunc(old, s.sent, func(a, b wire.GroupTopic) bool { return a.ID == b.ID && slices.Equal(a.Partitions, b.Partitions) })
}

// retarget brings s.target up to date, and reports whether it may have changed.
func (g *shareGroup) retarget(s *seat) bool {
	p, old := s.pool, s.target
	p.plan(g.shard.Now().Mono)
	leaders := s.all()
	current := s.sentVersion == p.version && slices.Equal(leaders, s.sentLeaders)
	if current && (!s.keeps || len(p.untold) > 0) {
		return false
	}
	if s.absent {
		p.stale = true // plan decides whether it counts
	} else {
		maps.DeleteFunc(p.untold, func(id wire.NodeID, _ bool) bool { return slices.Contains(s.leaders, id) })
	}
	s.sentLeaders, s.sentVersion, s.keeps = leaders, p.version, len(p.untold) > 0 && old != nil
	if !s.keeps {
		old = nil
	}
	s.target = g.partitionsAt(p, leaders, old)
	return true
}

// partitionsAt returns a pool's partitions at some leaders, together with those of kept that still exist.
func (g *shareGroup) partitionsAt(p *pool, leaders []wire.NodeID, kept []wire.GroupTopic) (topics []wire.GroupTopic) {
	for _, name := range p.topics {
		l := g.layouts[name]
		var lists [][]int32
		for _, id := range leaders {
			if list := l.byLeader[id]; list != nil {
				lists = append(lists, list)
			}
		}
		if len(kept) > 0 && kept[0].Name == name {
			if old := kept[0]; old.ID == l.ID && int(slices.Max(old.Partitions)) < l.Partitions {
				lists = append(lists, old.Partitions)
			}
			kept = kept[1:]
		}
		if len(lists) > 1 {
			lists[0] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
		}
		if len(lists) > 0 {
			topics = append(topics, wire.GroupTopic{Name: name, ID: l.ID, Partitions: slices.Clip(lists[0])})
		}
	}
	return topics
}

func (g *shareGroup) countLeaders(topics []wire.GroupTopic) int {
	seen := map[wire.NodeID]bool{}
	for _, t := range topics {
		leaders := g.layouts[t.Name].leaders
		for _, n := range t.Partitions {
			seen[leaders[n]] = true
		}
	}
	return len(seen)
}

// provisional reports whether the member's next heartbeat should come soon.
func (s *seat) provisional(now time.Duration) bool {
	p := s.pool
	young := len(s.leaders) > 1 && now-p.began < gatherTime+youngTime
	leaves := len(s.leaving) > 0 && now < s.hurryUntil
	mayMove := p.uneven && !s.busy && len(p.seats) <= maxAlertMembers
	return len(p.untold) > 0 || s.helps != wire.NoNode || s.width > s.sentWidth || leaves || young || mayMove
}
