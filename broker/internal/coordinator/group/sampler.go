package group

import (
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// sampleOffsets is from how many offsets on a query takes no further group, which bounds the load on the leaders.
	sampleOffsets = 1024
	// stoppedOffsets is from how many offsets on a round takes no further group without members. A
	// broker's restart concerns nearly all of them at once.
	stoppedOffsets = 8 * sampleOffsets
	// restAfter is how many samples in a row must follow no change, at most.
	restAfter = 2
)

// A Poll is changes.Cursor.Poll.
type Poll func(done func(changes.Topics))

// A sampler measures the lag of a shard's groups. A stable or empty group rests while neither it nor
// its topics change: no periodic work looks at it, and its last sample stays true but for its age.
type sampler struct {
	shard *machine
	poll  Poll
	seen  *coord.Image // in the last round
	awake map[string]*group
	next  string // the first group that the last round had to leave out

	// These list the groups as of their last samples.
	readers     groupIndex[wire.TopicID]
	subscribers groupIndex[string] // a topic need not exist
	checked     *coord.Image       // by checkTopics
}

// rest is the sampler's part of a group.
type rest struct {
	awake  bool
	quiet  int            // samples since the last change
	topics []wire.TopicID // in sampler.readers
	names  []string       // in sampler.subscribers
	expiry *shard.Timer   // set while it rests without members
}

// wake ignores a group that is not part of the shard, or that is still being loaded.
func (s *sampler) wake(g *group) {
	if g.rest.quiet = 0; !g.rest.awake && s.shard.ticking && s.shard.groups[g.name] == g {
		s.fillIn(g)
		g.rest.awake, s.awake[g.name] = true, g
		if g.rest.expiry != nil {
			g.rest.expiry.Stop()
		}
	}
}

// fillIn adds the samples that a resting group would have had.
func (s *sampler) fillIn(g *group) {
	if g.rest.awake || len(g.history) == 0 {
		return
	}
	now, last, step := s.shard.Now(), g.history[len(g.history)-1], sampleInterval.Milliseconds()
	missed := (now.Wall - last.Time) / step
	for n := max(missed-keptSamples, 0) + 1; n <= missed; n++ {
		g.history = appendBounded(g.history, wire.LagSample{Time: last.Time + n*step, Lag: aged(last.Lag, n*step)}, keptSamples)
	}
	for _, p := range g.forecast.progress {
		if p != nil {
			p.sampledAgain(now.Mono)
		}
	}
}

// aged returns what an unchanged lag is so many milliseconds later.
func aged(lag wire.Lag, millis int64) wire.Lag {
	if lag.Records > 0 {
		lag.Millis += millis
	}
	return lag
}

// forget follows a group's deletion.
func (s *sampler) forget(g *group) {
	delete(s.awake, g.name)
	s.setTopics(g, nil)
	if g.rest.expiry != nil {
		g.rest.expiry.Stop()
	}
}

func (s *sampler) setTopics(g *group, partitions []wire.GroupPartition) {
	var topics []wire.TopicID
	for i, p := range partitions {
		if i == 0 || p.ID.Topic != partitions[i-1].ID.Topic {
			topics = append(topics, p.ID.Topic)
		}
	}
	var names []string
	for _, m := range g.members {
		if !slices.Equal(names, m.base().topics) {
			names = append(names, m.base().topics...)
		}
	}
	names = sortedSet(names)
	s.readers.move(g, g.rest.topics, topics)
	s.subscribers.move(g, g.rest.names, names)
	g.rest.topics, g.rest.names = topics, names
}

// A groupIndex finds the groups that a topic concerns.
type groupIndex[K comparable] map[K]map[*group]bool

func (x groupIndex[K]) move(g *group, from, to []K) {
	if slices.Equal(from, to) {
		return
	}
	for _, key := range from {
		if delete(x[key], g); len(x[key]) == 0 {
			delete(x, key)
		}
	}
	for _, key := range to {
		if x[key] == nil {
			x[key] = map[*group]bool{}
		}
		x[key][g] = true
	}
}

// checkTopics starts the rebalances that changed topics call for, and sets its own timer.
func (s *sampler) checkTopics() {
	s.shard.followGrowths()
	image := s.shard.config.Image()
	touched := map[string]bool{}
	for _, name := range s.shard.config.Cluster.ChangedTopics(s.checked, image) {
		touched[name] = true
		for g := range s.subscribers[name] {
			s.wake(g)
		}
	}
	s.checked = image
	for _, g := range sortedValues(s.awake) {
		g.checkTopics()
		if share, ok := g.kind.(*shareGroup); ok {
			share.watch(touched)
		}
	}
	s.shard.NewTimer(s.checkTopics).Reset(topicCheckInterval)
}

func (s *sampler) schedule(after time.Duration) {
	s.shard.NewTimer(func() {
		s.poll(func(changed changes.Topics) { s.shard.Post(func() { s.round(changed) }) })
	}).Reset(after)
}

func (s *sampler) round(changed changes.Topics) {
	image := s.shard.config.Image()
	for name := range image.ChangedKeys(s.seen, SettingsTable) {
		if g := s.shard.groups[name]; g != nil {
			s.wake(g)
		}
	}
	s.seen = image
	if changed.All {
		for _, g := range s.shard.groups {
			s.wake(g)
		}
	}
	for _, id := range changed.IDs {
		for g := range s.readers[id] {
			s.wake(g)
		}
		name, _ := strings.CutPrefix(s.shard.config.Cluster.TopicByID(id).Name, wire.DeadLetterTopic(""))
		if g := s.shard.groups[name]; g != nil { // its dead-letter topic may be new
			s.wake(g)
		}
	}
	s.sample(s.due())
}

// due returns the groups of a round. Those without members take turns.
func (s *sampler) due() (groups []*group) {
	all := sortedValues(s.awake)
	first, _ := slices.BinarySearchFunc(all, s.next, func(g *group, name string) int { return strings.Compare(g.name, name) })
	s.next = ""
	offsets := 0
	for _, g := range slices.Concat(all[first:], all[:first]) {
		switch {
		case len(g.members) > 0:
			groups = append(groups, g)
		case offsets < stoppedOffsets:
			groups = append(groups, g)
			offsets += len(g.offsets)
		case s.next == "":
			s.next = g.name
		}
	}
	return groups
}

// sample measures groups, one query at a time.
func (s *sampler) sample(groups []*group) {
	if len(groups) == 0 {
		s.schedule(sampleInterval)
		return
	}
	var queries []wire.GroupPartition
	var results []func()
	for ; len(groups) > 0 && len(queries) < sampleOffsets; groups = groups[1:] {
		g := groups[0]
		g.rest.quiet++
		all := g.partitions(nil)
		own := len(all)
		if t := s.shard.config.Cluster.Topic(wire.DeadLetterTopic(g.name)); t.ID != 0 { // a redrive trims what it has moved
			all = append(all, wire.GroupPartition{ID: wire.PartitionID{Topic: t.ID}, Offset: -1})
		}
		if wire.IsDeadLetterTopic(g.name) { // the progress of redrives has no lag of its own
			s.maybeRest(g, all)
			continue
		}
		var finish func([]wire.GroupPartition)
		queries, finish = g.appendQueries(queries, all)
		results = append(results, func() {
			finish(queries)
			s.record(g, all[:own], all[own:])
			s.maybeRest(g, all)
		})
	}
	s.shard.queryLag(queries, func(err error) {
		if err != nil {
			return
		}
		for _, result := range results {
			result()
		}
		s.sample(groups)
	})
}

func (s *sampler) record(g *group, partitions, deadLetters []wire.GroupPartition) {
	if g.state == wire.GroupDead {
		return
	}
	d := wire.GroupDescription{Partitions: partitions}
	if total, complete := d.Lag(); complete {
		g.history = appendBounded(g.history, wire.LagSample{Time: s.shard.Now().Wall, Lag: total}, keptSamples)
	}
	g.followLogStarts(partitions)
	g.sampleKeep(partitions)
	g.sampleProgress(partitions)
	var waiting waitingKeys
	if share, ok := g.kind.(*shareGroup); ok {
		share.sampleLoad(partitions)
		waiting = share.waitingKeys()
	}
	s.shard.stats.set(g.summary(), g.retries, s.duty(g, partitions), partitions, deadLetters)
	s.shard.stats.setWaiting(g.name, waiting)
}

func (s *sampler) maybeRest(g *group, sample []wire.GroupPartition) {
	if g.state == wire.GroupDead {
		return
	}
	s.setTopics(g, sample)
	busy := rebalancing(g.state) || len(g.pending)+len(g.reservedIDs) > 0
	nearLimit := offsetLimit.Near(len(g.offsets)) || memberLimit.Near(len(g.members))
	unmeasured := slices.ContainsFunc(sample, func(p wire.GroupPartition) bool { return p.Code != wire.CodeOK })
	if g.rest.quiet < s.samplesNeeded(g) || busy || unmeasured || nearLimit {
		return
	}
	g.rest.awake = false
	delete(s.awake, g.name)
	s.shard.stats.rest(g.name)
	if g.rest.expiry == nil {
		g.rest.expiry = s.shard.NewTimer(func() { s.expire(g) })
	}
	s.expire(g)
}

// samplesNeeded returns how many samples in a row must follow no change before g rests. A second one
// gives the rates of members, improves the estimate of a tiered partition, and finds the dead letters
// that a restart has hidden.
func (s *sampler) samplesNeeded(g *group) int {
	image := s.shard.config.Image()
	changesLater := func(id wire.TopicID) bool {
		t := image.TopicByID(id)
		return t == nil || t.Config.Tiered || wire.IsDeadLetterTopic(t.Name)
	}
	if len(g.members) > 0 || g.isShare() || !g.forecast.hasCommitted || slices.ContainsFunc(g.rest.topics, changesLater) {
		return restAfter
	}
	return 1
}

// expire checks a resting group at the end of its retention, and in between as often as expiry may be late.
func (s *sampler) expire(g *group) {
	if g.expire(); g.state == wire.GroupDead || g.rest.awake || len(g.members) > 0 {
		return
	}
	retention, _ := s.shard.config.retentionOf(g)
	wait := retention / 30
	if left := retention.Milliseconds() - s.shard.Now().Age(g.lastUsed); left > 0 && left < wait.Milliseconds() {
		wait = time.Duration(left) * time.Millisecond
	}
	g.rest.expiry.Reset(max(wait, expiryInterval))
}
