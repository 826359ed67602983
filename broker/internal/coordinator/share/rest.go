package share

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Refresh wakes the machines that a change of the metadata concerns.
func (s *Service) Refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, image := s.refreshed, s.Node.Image()
	s.refreshed = image
	if len(s.machines) == 0 {
		return
	}
	concerned := s.machines
	if !concernsAll(old, image) {
		concerned = map[string]*machine{}
		for _, name := range changes.TopicNames(old, image) {
			maps.Copy(concerned, s.watchers[name])
		}
		for name := range image.ChangedKeys(old, group.SettingsTable) {
			if m := s.machines[name]; m != nil {
				concerned[name] = m
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(concerned)) {
		concerned[name].task.Wake()
	}
}

// concernsAll reports whether a coordinator may have moved, or a log been rewound. old may be nil.
func concernsAll(old, image *coord.Image) bool {
	return old == nil || old.TableVersion(coord.RewindTable) != image.TableVersion(coord.RewindTable) ||
		old.TopicByID(coord.GroupsTopic) != image.TopicByID(coord.GroupsTopic) ||
		old.TopicByID(coord.TransactionsTopic) != image.TopicByID(coord.TransactionsTopic)
}

// concerned reports whether the machine's partitions may differ between old and its image.
func (m *machine) concerned(old *coord.Image) bool {
	return concernsAll(old, m.image) || slices.ContainsFunc(changes.TopicNames(old, m.image), func(name string) bool { return m.watched[name] })
}

// watch has the machine woken for a source topic and the group's topics for it, which need not exist.
func (m *machine) watch(topic, retries string) {
	if m.watched[topic] && m.watched[retries] {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range []string{topic, retries, wire.DeadLetterTopic(m.group)} {
		if m.watchers[name] == nil {
			m.watchers[name] = map[string]*machine{}
		}
		m.watchers[name][m.group], m.watched[name] = m, true
	}
	if m.image != m.Node.Image() { // Refresh may have passed
		m.task.Wake()
	}
}

// unwatch undoes every watch.
func (m *machine) unwatch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.watched {
		if delete(m.watchers[name], m.group); len(m.watchers[name]) == 0 {
			delete(m.watchers, name)
		}
	}
	clear(m.watched)
}

// restInterval is the time between the ticks of a machine whose members only wait for new records.
// Their requests wake it in between, and it then checks its tokens.
const restInterval = 30 * time.Second

// nextTick ends a turn.
func (m *machine) nextTick() time.Duration {
	busy := func(p *partition) bool { return !p.caughtUp() }
	m.stirred = m.stirred || m.mover.move != nil || m.mover.trouble.err != nil || slices.ContainsFunc(m.partitions, busy)
	switch {
	case m.stirred:
		return m.tickedAt + tickInterval
	case len(m.partitions) == 0 || m.listing.retries:
		return m.tickedAt + checkInterval
	}
	return m.tickedAt + restInterval
}

// caughtUp reports whether nothing can happen in p before its waiter wakes. A retry topic has no waiter.
func (p *partition) caughtUp() bool {
	s := p.streams[source]
	return p.waiting && p.sessions > 0 && p.fullFrom == 0 && p.loaded() && p.streams[redriven] == nil &&
		s.q.Next() >= p.waiter.From && s.q.Len()+s.q.Parked()+s.q.CachedBytes() == 0 &&
		s.storing.err == nil && s.receiving.err == nil
}
