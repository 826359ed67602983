package balance

import "slices"

// A leaderSpreader evens out the leaders of one set of partitions at a time. Its slices are by broker.index.
type leaderSpreader struct {
	*cluster
	allowed func(p *partition, to *broker) bool
	led     [][]*partition
	settled []bool // it has nothing to pass on
	reached []bool // in the current search
	via     []link // how
	queue   []*broker
}

// A link names one of the partitions that a broker leads.
type link struct {
	from *broker
	at   int
}

// spreadLeaders reorders replicas until no broker could pass a leadership to one that has two
// fewer: within each topic, and then in total.
func (c *cluster) spreadLeaders() {
	n := len(c.brokers)
	s := leaderSpreader{
		cluster: c, allowed: (*partition).mayLead,
		led: make([][]*partition, n), settled: make([]bool, n), reached: make([]bool, n), via: make([]link, n),
	}
	var classes [2][]*partition
	for _, t := range c.topics {
		for _, p := range t.partitions {
			c.preferLeaderRack(p)
			classes[p.class()] = append(classes[p.class()], p)
		}
		s.spread(t.partitions)
	}
	s.allowed = func(p *partition, to *broker) bool { return p.leadersStaySpread(to) && p.mayLead(to) }
	for _, partitions := range classes {
		s.spread(partitions)
	}
}

// leadersStaySpread reports whether the topic's leaders are as even if to leads p.
func (p *partition) leadersStaySpread(to *broker) bool {
	return p.topic.on(p.replicas[0]).leaders > p.topic.on(to).leaders
}

func (s *leaderSpreader) spread(partitions []*partition) {
	if len(partitions) < 2 || len(s.available) < 2 {
		return
	}
	for n := range s.led {
		s.led[n] = s.led[n][:0]
	}
	for _, p := range partitions {
		if len(p.replicas) > 0 {
			n := p.replicas[0].index
			s.led[n] = append(s.led[n], p)
		}
	}
	// Brokers below the mean take first, since the others would have to pass theirs on.
	for _, limit := range [...]int{max(len(partitions)/len(s.available), 1), len(partitions)} {
		clear(s.settled)
		for from := s.busiest(); from != nil; from = s.busiest() {
			s.shed(from, min(limit, len(s.led[from.index])-1))
		}
	}
}

func (s *leaderSpreader) busiest() (busiest *broker) {
	most := 1
	for _, b := range s.available {
		if n := len(s.led[b.index]); n > most && !s.settled[b.index] {
			busiest, most = b, n
		}
	}
	return busiest
}

// shed takes one leadership from a broker, along the shortest chain of transfers that ends at
// a broker with fewer than limit. If there is none, no broker on the way has one either.
func (s *leaderSpreader) shed(from *broker, limit int) {
	copy(s.reached, s.settled)
	s.reached[from.index] = true
	s.queue = append(s.queue[:0], from)
	for n := 0; n < len(s.queue); n++ {
		giver := s.queue[n]
		for at, p := range scattered(s.led[giver.index], len(s.steps)) {
			for _, b := range p.replicas[1:] {
				if s.reached[b.index] || !p.movable || !s.allowed(p, b) {
					continue
				}
				s.reached[b.index], s.via[b.index] = true, link{giver, at}
				s.queue = append(s.queue, b)
				if len(s.led[b.index]) < limit {
					s.transfer(from, b)
					return
				}
			}
		}
	}
	copy(s.settled, s.reached)
}

// transfer follows the chain backwards from its end.
func (s *leaderSpreader) transfer(start, end *broker) {
	for b := end; b != start; b = s.via[b.index].from {
		l := s.via[b.index]
		p := s.led[l.from.index][l.at]
		s.move(p, l.from, b)
		s.led[l.from.index] = removeAt(s.led[l.from.index], l.at)
		s.led[b.index] = append(s.led[b.index], p)
	}
}

// preferLeaderRack makes a replica in the leader rack the preferred leader.
func (c *cluster) preferLeaderRack(p *partition) {
	if at := slices.IndexFunc(p.replicas, p.mayLead); p.movable && at > 0 && p.inLeaderRack(p.replicas[at]) {
		c.move(p, p.replicas[0], p.replicas[at])
	}
}
