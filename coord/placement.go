package coord

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/rules/placement"
	"github.com/teralog/teralog/wire"
)

// A DirSpace is a data directory that takes new partitions.
type DirSpace struct {
	ID    wire.UUID
	Free  int64 // bytes, the reserve not counted
	Total int64 // bytes of its file system; 0: unknown
}

// place returns the data directory of each of n new partitions: the one with
// the most free space once each partition placed here before it has taken
// expect bytes; among equals the one with the fewest partitions, then the first.
// dirs is not empty.
func place(n int, dirs []DirSpace, expect int64, hosted func(wire.UUID) int) []wire.UUID {
	type candidate struct {
		free  int64
		count int
	}
	left := make([]candidate, len(dirs))
	for i, d := range dirs {
		left[i] = candidate{d.Free, hosted(d.ID)}
	}
	placed := make([]wire.UUID, n)
	for p := range placed {
		best := 0
		for i, c := range left {
			if b := left[best]; c.free > b.free || c.free == b.free && c.count < b.count {
				best = i
			}
		}
		placed[p] = dirs[best].ID
		left[best].free -= expect
		left[best].count++
	}
	return placed
}

// Allows reports whether the topic's replicas belong on the broker: a user's
// topic stays in its pool, and a witness holds nothing.
func (t *Topic) Allows(b *Broker) bool {
	return !b.Witness() && (t.Internal() || t.Config.Pool == b.Pool)
}

// A placer chooses brokers and directories for the new replicas of one
// decision, and counts what it has placed.
type placer struct {
	d     *decision
	topic *Topic
	hosts []host // ascending by node
	turn  int    // rotates the choice among equals

	needsRacks bool // of the current topic; see Image.needsRacks
	byDisks    bool // hosts take replicas in proportion to their shares, instead of equally
}

// A host is a broker as placement sees it.
type host struct {
	*Broker
	rack       int    // numbers Broker.Rack
	allowed    bool   // for the current topic
	limit      int    // of total.Replicas
	share      int    // see placement.Shares
	reluctance uint64 // 1: draining; 2: cannot serve now
	total      Load
	topic      Load       // of the current topic
	dirs       []DirSpace // that take new replicas
	placed     map[wire.UUID]int
}

// placement returns the decision's placer, set up for replicas of t.
func (d *decision) placement(t *Topic) *placer {
	if d.placer == nil {
		d.placer = newPlacer(d)
	}
	p := d.placer
	if p.topic != nil && p.topic.ID == t.ID {
		return p
	}
	p.topic, p.needsRacks = t, d.image.needsRacks(t)
	for n := range p.hosts {
		h := &p.hosts[n]
		h.topic, h.allowed = Load{}, !h.Leaving && t.Allows(h.Broker)
	}
	for _, state := range t.States {
		for n, node := range state.Assigned() {
			if h := p.host(node); h != nil {
				h.topic.add(n == 0)
			}
		}
	}
	return p
}

func newPlacer(d *decision) *placer {
	p := &placer{d: d, hosts: make([]host, 0, cow.Len(d.image.brokers)), turn: d.image.partitions}
	racks := map[string]int{}
	for b := range cow.Values(d.image.brokers) {
		if racks[b.Rack] == 0 {
			racks[b.Rack] = len(racks) + 1
		}
		h := host{Broker: d.broker(b.Node), rack: racks[b.Rack], total: d.image.Load(b.Node), dirs: d.openDirs(b)}
		h.limit = min(cmp.Or(b.MaxHosted, MaxPartitions), MaxPartitions)
		if !h.Active() || len(h.dirs) == 0 {
			h.reluctance = 2
		} else if h.Draining {
			h.reluctance = 1
		}
		p.hosts = append(p.hosts, h)
	}
	p.weighDisks()
	return p
}

// openDirs returns the directories of b that take new replicas.
func (d *decision) openDirs(b *Broker) (open []DirSpace) {
	reported, known := d.dirs, b.Node == d.node && d.dirs != nil
	if !known && d.space != nil {
		reported, known = d.space(b.Node)
	}
	for _, dir := range b.Dirs {
		switch at := slices.IndexFunc(reported, func(s DirSpace) bool { return s.ID == dir.ID }); {
		case dir.Failed || dir.MetadataOnly:
		case at >= 0:
			open = append(open, reported[at])
		case !known:
			open = append(open, DirSpace{ID: dir.ID})
		}
	}
	return open
}

func (l *Load) add(preferred bool) {
	l.Replicas++
	if preferred {
		l.Preferred++
	}
}

func (p *placer) host(node wire.NodeID) *host {
	if at, ok := slices.BinarySearchFunc(p.hosts, node, func(h host, n wire.NodeID) int { return cmp.Compare(h.Node, n) }); ok {
		return &p.hosts[at]
	}
	return nil
}

// brokers counts the brokers that may hold the topic, alive or not.
func (p *placer) brokers() (count int) {
	for n := range p.hosts {
		if p.hosts[n].allowed {
			count++
		}
	}
	return count
}

// reserve counts one more replica on node, if it has the capacity.
func (p *placer) reserve(node wire.NodeID) bool {
	h := p.host(node)
	h.total.add(false)
	return h.total.Replicas <= h.limit
}

// A score ranks a host for the next replica; lower is better. Brokers that can
// serve come first, then racks that the partition does not use yet, then the load.
type score struct{ suitability, load uint64 }

func (s score) below(other score) bool {
	return s.suitability < other.suitability || s.suitability == other.suitability && s.load < other.load
}

func (h *host) score(racks []int, byDisks bool) score {
	share := placement.FullShare
	if byDisks {
		share = h.share
	}
	var first uint64
	if len(racks) == 0 {
		first = placement.Rank(h.topic.Preferred, h.total.Preferred, share)
	}
	for _, rack := range racks {
		if rack == h.rack {
			first++
		}
	}
	return score{h.reluctance<<62 | first, placement.Rank(h.topic.Replicas, h.total.Replicas, share)}
}

// extend adds brokers to replicas until there are count.
func (p *placer) extend(replicas []wire.NodeID, count int) ([]wire.NodeID, error) {
	var racks []int
	for _, node := range replicas {
		if h := p.host(node); h != nil {
			racks = append(racks, h.rack)
		}
	}
	for len(replicas) < count {
		h := p.pickInLeaderRack(replicas, racks)
		if h == nil {
			h = p.pickInEmptiestRack(replicas, racks)
		}
		if h == nil {
			var err error
			if h, err = p.pick(replicas, racks); err != nil {
				return nil, err
			}
		}
		h.topic.add(len(replicas) == 0)
		h.total.add(len(replicas) == 0)
		replicas, racks = with(replicas, h.Node), append(racks, h.rack)
	}
	return replicas, nil
}

func (p *placer) pick(replicas []wire.NodeID, racks []int) (*host, error) {
	// Equals are taken from a scattered starting point. Each broker then shares
	// partitions with many others, which all take a part of its load if it fails.
	p.turn++
	start := int(uint32(p.turn)*2654435761>>16) % max(len(p.hosts), 1)
	var best, full *host
	var lowest score
	for _, hosts := range [...][]host{p.hosts[start:], p.hosts[:start]} {
		for n := range hosts {
			h := &hosts[n]
			switch s := h.score(racks, p.byDisks); {
			case best != nil && !s.below(lowest) || !h.allowed || slices.Contains(replicas, h.Node):
			case h.total.Replicas >= h.limit:
				full = h
			default:
				best, lowest = h, s
			}
		}
	}
	switch {
	case best != nil:
		return best, nil
	case full != nil:
		return nil, wire.Errorf(wire.CodeQuota, "node %d has %d partitions; the new ones would pass its limit of %d, half the files it may open (LimitNOFILE, ulimit -n)",
			full.Node, p.d.image.Load(full.Node).Replicas, full.limit)
	}
	return nil, invalid("only %d nodes can hold replicas of %s", p.brokers(), p.topic.Name)
}

// dir chooses the directory of a new replica on node; zero if it has none.
func (p *placer) dir(node wire.NodeID) wire.UUID {
	h := p.host(node)
	switch len(h.dirs) {
	case 0:
		return wire.UUID{}
	case 1:
		return h.dirs[0].ID
	}
	id := place(1, h.dirs, 0, func(id wire.UUID) int { return p.d.image.Hosted(id) + h.placed[id] })[0]
	if h.placed == nil {
		h.placed = map[wire.UUID]int{}
	}
	h.placed[id]++
	h.dirs[slices.IndexFunc(h.dirs, func(s DirSpace) bool { return s.ID == id })].Free -= p.topic.Config.SegmentBytes
	return id
}

// partitions places count new partitions. Replicas on brokers that are down
// start outside the ISR. While it is too small to commit, they miss no committed
// record, and are therefore eligible to lead.
func (p *placer) partitions(count, replication int) ([]*Partition, error) {
	states := make([]*Partition, count)
	for n := range states {
		replicas, err := p.extend(nil, replication)
		if err != nil {
			return nil, err
		}
		if states[n], err = p.newPartition(replicas); err != nil {
			return nil, err
		}
		states[n].Displaced = p.displaces(replicas)
	}
	p.spreadPreferred(states)
	return states, nil
}

func (p *placer) newPartition(replicas []wire.NodeID) (*Partition, error) {
	if err := p.d.image.checkSpan(p.topic, replicas, wire.CodeInvalidSetting); err != nil {
		return nil, err
	}
	s := &Partition{Replicas: replicas, Dirs: make([]wire.UUID, len(replicas))}
	for at, node := range replicas {
		s.Dirs[at] = p.dir(node)
	}
	s.ISR = filter(replicas, func(n wire.NodeID) bool { return p.host(n).Active() && len(p.host(n).dirs) > 0 })
	if len(s.ISR) == 0 {
		return nil, errNoDirs
	}
	if !p.d.image.CanCommit(p.topic, s, s.ISR) {
		s.ELR = without(replicas, s.ISR...)
	}
	s.Leader = s.ISR[0]
	return s, nil
}

// spreadPreferred makes brokers that are down the preferred leaders of their
// share of new partitions, so that leadership evens out when they return.
func (p *placer) spreadPreferred(states []*Partition) {
	for _, s := range states {
		for at, node := range s.Replicas {
			if first, h := p.host(s.Replicas[0]), p.host(node); !s.InSync(node) && h.topic.Preferred+1 < first.topic.Preferred {
				first.topic.Preferred--
				h.topic.Preferred++
				s.Replicas[0], s.Replicas[at] = s.Replicas[at], s.Replicas[0]
				s.Dirs[0], s.Dirs[at] = s.Dirs[at], s.Dirs[0]
			}
		}
	}
}

var errNoDirs = wire.Errorf(wire.CodeOffline, "no data directory accepts new partitions")
