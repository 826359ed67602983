package group

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// An offset is a stored position.
type offset struct {
	next     wire.Offset // negative: none, except to KafkaJS, which resets to the earliest with -2
	epoch    wire.Epoch  // as the consumer gave it
	asOf     wire.Epoch  // the leader epoch of the log that next refers to; wire.NoEpoch before feature level 4
	time     int64       // of the commit, in stamp-clock milliseconds
	metadata string
	table    string // the rest of the metadata, if that is a share state whose table has its own record
	order    wire.CommitOrder

	emptyUntil wire.Offset // no record lies between next and this; not stored, since lag samples renew it
	connection uint64      // of its Origin, if it has one; not stored
}

func (o offset) size() int { return offsetOverhead + len(o.metadata) + len(o.table) }

func (o offset) wholeMetadata() string { return o.metadata + o.table }

// samePosition reports whether o only repeats old, as idle Kafka consumers do every few seconds.
func (o offset) samePosition(old offset) bool {
	return o.next == old.next && o.asOf == old.asOf && o.metadata == old.metadata && o.table == old.table
}

// Commit stores all of the offsets or none, and responds once they are
// replicated. Without a member id the group must be empty.
func (c *Coordinator) Commit(who wire.GroupMember, offsets []wire.GroupOffset, done func(error)) {
	c.CommitInOrder(who, offsets, wire.CommitOrder{}, done)
}

// CommitInOrder is Commit that leaves the sender's later commits in place, as if
// it had arrived before them.
func (c *Coordinator) CommitInOrder(who wire.GroupMember, offsets []wire.GroupOffset, order wire.CommitOrder, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error { return s.commitInOrder(who, offsets, order, done) })
}

func (s *machine) commitInOrder(who wire.GroupMember, offsets []wire.GroupOffset, order wire.CommitOrder, done func(error)) error {
	g, err := s.checkCommit(who, offsets, false)
	if err != nil {
		return err
	}
	if share, ok := g.kind.(*shareGroup); ok {
		if err := share.prepareSeek(offsets); err != nil {
			return err
		}
	}
	s.commitAll(g, offsets, order, done)
	return nil
}

// commitAll stores offsets that have passed checkCommit.
func (s *machine) commitAll(g *group, offsets []wire.GroupOffset, order wire.CommitOrder, done func(error)) {
	var records, superseded []shard.Record
	g.keep.ending = false
	for _, o := range offsets {
		if order.Before(g.offsets[o.ID].order) {
			continue
		}
		g.create()
		g.adoptShareKind(o)
		records = append(records, g.commit(o.ID, s.newOffset(g.markShare(o), order))...)
		superseded = append(superseded, g.dropPending(o.ID, 0, g.pendingBefore(o.ID, order))...)
	}
	s.appendAll(append(records, superseded...))
	if mem.Mutant("commit acknowledged before replication") {
		done(nil)
		return
	}
	s.Commit(done)
}

// MovesBack reports whether a commit of the offsets would lower a stored one, or reset it to a negative one.
func (c *Coordinator) MovesBack(name string, offsets []wire.GroupOffset, done func(bool, error)) {
	c.inShard(name, failure(done), func(s *machine) error {
		var stored map[wire.PartitionID]offset
		if g := s.groups[name]; g != nil {
			stored = g.offsets
		}
		done(slices.ContainsFunc(offsets, func(o wire.GroupOffset) bool { return o.Offset < stored[o.ID].next }), nil)
		return nil
	})
}

// checkCommit returns the group to commit to, which may not be created yet.
func (s *machine) checkCommit(who wire.GroupMember, offsets []wire.GroupOffset, transactional bool) (*group, error) {
	if who.Member != "" && !mem.Mutant("stale commit accepted") {
		if g := s.groups[who.Group]; g != nil && g.isConsumer() {
			who.Instance = "" // as in Kafka, a replaced member is unknown to a commit, and fenced by its heartbeat
		}
		g, m, err := s.member(who)
		if err == nil {
			err = g.kind.checkGeneration(m, who.Generation, offsets, transactional)
		}
		if err != nil {
			return nil, err
		}
	}
	g, err := s.groupOrNew(who.Group)
	if err != nil {
		return nil, err
	}
	if g.isShare() && (who.Member != "" || transactional) {
		return nil, g.errProtocolType()
	}
	// Older Kafka clients do not identify the member in a transaction.
	if who.Member == "" && len(g.members) > 0 && (!transactional || g.isNative()) {
		return nil, g.errNotEmpty()
	}
	suspect := func(o wire.GroupOffset) bool { return g.suspect(o.ID) }
	if (who.Member != "" || transactional) && slices.ContainsFunc(offsets, suspect) {
		return nil, errSuspect // the commit would hide the loss
	}
	return g, g.checkOffsets(offsets, transactional)
}

func (g *group) checkOffsets(offsets []wire.GroupOffset, transactional bool) error {
	added, growth, recordBytes := 0, 0, 0
	for _, o := range offsets {
		old, known := g.offsets[o.ID]
		exists := o.ID.Partition >= 0 && int(o.ID.Partition) < g.shard.config.Cluster.TopicByID(o.ID.Topic).Partitions
		switch {
		case len(o.Metadata) > g.maxMetadata(o.Metadata):
			return wire.Errorf(wire.CodeTooLarge, "commit metadata of %d bytes; the limit is %d", len(o.Metadata), g.maxMetadata(o.Metadata))
		case !exists && !g.kind.isOwned(o.ID): // an owner may not have heard of the deletion yet
			return wire.Errorf(wire.CodeUnknownPartition, "there is no partition %s", o.ID)
		case !known:
			added++
		case !transactional:
			growth -= min(old.size(), offsetOverhead+len(o.Metadata))
		}
		growth += offsetOverhead + len(o.Metadata)
		recordBytes += offsetOverhead + len(o.Metadata) + len(g.name)
	}
	switch {
	case recordBytes > shard.MaxAppendBytes:
		return wire.Errorf(wire.CodeTooLarge, "a commit of %d bytes; the limit is %d", recordBytes, shard.MaxAppendBytes)
	case added > 0 && len(g.offsets)+added > maxOffsets:
		return wire.Errorf(wire.CodeGroupLimit, "group %q has reached the limit of %d offsets", g.name, maxOffsets)
	}
	return g.shard.checkGrowth(growth)
}

// commit sets an offset and returns the records to append.
func (g *group) commit(id wire.PartitionID, o offset) []shard.Record {
	o = g.splitTable(o)
	g.shard.stats.commits.Add(1)
	p := g.shard.partitionState(id)
	old, known := g.offsets[id]
	if known {
		o = o.replacing(old, p)
	}
	if known && o.samePosition(old) {
		o.emptyUntil = old.emptyUntil // no sample may follow to renew it
	} else {
		g.shard.sampler.wake(g) // brings the forecast up to date
	}
	if !g.isShare() { // see sampleProgress
		g.forecast.noteCommit(id, o.next, len(g.members) > 0, g.shard.Now().Mono)
	}
	if o.undatedIn(p) || o.suspectIn(p) { // a staged offset may be suspect by now
		g.shard.losses.unchecked[g.name] = g
	}
	if p != nil && o.asOf < p.LeaderEpoch {
		if epoch, _ := g.shard.config.Image().Rewind(id); o.asOf < epoch { // or lie beyond a fork
			g.shard.losses.rewinds = 0
		}
	}
	return g.store(id, o)
}

// store is commit for the coordinator's own changes.
func (g *group) store(id wire.PartitionID, o offset) []shard.Record {
	o = g.splitTable(o)
	records := g.tableRecords(id, o.table)
	g.setOffset(id, o)
	return append(records, shard.Record{Key: g.offsetKey(offsetRecord, id), Value: o.encode()})
}

func (g *group) setOffset(id wire.PartitionID, o offset) {
	if old, known := g.offsets[id]; !known || !o.samePosition(old) {
		g.shard.noteOffset(g, id)
		g.shard.logChange(g, id)
		g.shard.bytes += o.size()
		if known {
			g.shard.bytes -= old.size()
		} else {
			g.shard.readers.add(g, id.Topic)
		}
	}
	g.offsets[id] = o
	g.lastUsed = max(g.lastUsed, o.time)
}

func (g *group) unsetOffset(id wire.PartitionID) (existed bool) {
	g.shard.noteOffset(g, id)
	old, existed := g.offsets[id]
	if existed {
		delete(g.offsets, id)
		g.shard.readers.remove(g, id.Topic)
		g.shard.logChange(g, id)
		g.shard.bytes -= old.size()
	}
	return existed
}

// deleteOffsets removes offsets and returns the tombstones to append.
func (g *group) deleteOffsets(ids []wire.PartitionID) (tombstones []shard.Record) {
	for _, id := range ids {
		tombstones = append(tombstones, g.tableRecords(id, "")...)
		if g.unsetOffset(id) {
			tombstones = append(tombstones, shard.Record{Key: g.offsetKey(offsetRecord, id)})
		}
		tombstones = append(tombstones, g.dropPending(id, 0, len(g.pending[id]))...)
	}
	return tombstones
}

// Fetch returns committed offsets, all of them if ids is empty. They are never
// older than an acknowledged commit, even if this coordinator was just deposed.
func (c *Coordinator) Fetch(name string, ids []wire.PartitionID, stable bool, done func([]wire.FetchedOffset, error)) {
	c.inShard(name, failure(done), func(s *machine) error { return s.fetch(name, ids, stable, true, done) })
}

func (s *machine) fetch(name string, ids []wire.PartitionID, stable, withShares bool, done func([]wire.FetchedOffset, error)) error {
	g := s.groups[name]
	if g == nil || g.isShare() && !withShares {
		g = s.newGroup(name)
	}
	if !stable && slices.ContainsFunc(ids, g.suspect) {
		return errSuspect // such a client may not know UNSTABLE_OFFSET
	}
	if len(ids) == 0 {
		ids = sortedIDs(g.storedPartitions(stable))
	}
	results := make([]wire.FetchedOffset, len(ids))
	for i, id := range ids {
		r := &results[i]
		r.GroupOffset = wire.GroupOffset{ID: id, Offset: -1, Epoch: wire.NoEpoch}
		if stable && (len(g.pending[id]) > 0 || g.suspect(id)) {
			r.Code = wire.CodeUnstableOffset
		} else if o, ok := g.offsets[id]; ok {
			r.Offset, r.Epoch, r.Metadata = o.next, o.epoch, o.wholeMetadata()
		}
	}
	s.Confirm(result(done, results))
	return nil
}

// storedPartitions returns the existing partitions that have an offset.
func (g *group) storedPartitions(withPending bool) map[wire.PartitionID]bool {
	ids := make(map[wire.PartitionID]bool, len(g.offsets))
	for id := range g.offsets {
		ids[id] = true
	}
	if withPending {
		for id := range g.pending {
			ids[id] = true
		}
	}
	maps.DeleteFunc(ids, func(id wire.PartitionID, _ bool) bool { return g.shard.config.Cluster.TopicByID(id.Topic).ID == 0 })
	return ids
}

func (g *group) subscriptions() map[wire.TopicID]Topic {
	names, topics := map[string]bool{}, map[wire.TopicID]Topic{}
	for _, m := range g.members {
		for _, name := range m.base().topics {
			names[name] = true
		}
	}
	for name := range names {
		if t := g.shard.config.Cluster.Topic(name); t.ID != 0 {
			topics[t.ID] = t
		}
	}
	return topics
}

// DeleteOffsets removes offsets and returns a code for each partition, which is
// GROUP_SUBSCRIBED if the offset stays because a member subscribes to its topic.
// A share group is unknown, as in Kafka.
func (c *Coordinator) DeleteOffsets(name string, ids []wire.PartitionID, done func([]wire.Code, error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		if g.isShare() {
			return wire.Errorf(wire.CodeUnknownGroup, "group %q is a share group", name)
		}
		codes, free, err := g.deletable(ids)
		if err == nil {
			g.shard.appendAll(g.deleteOffsets(free))
			g.shard.Commit(result(done, codes))
		}
		return err
	})
}

// DeleteAllOrNone is DeleteOffsets that changes nothing unless every offset may go.
func (c *Coordinator) DeleteAllOrNone(name string, ids []wire.PartitionID, done func(error)) {
	c.inGroup(name, done, func(g *group) error {
		codes, _, err := g.deletable(ids)
		if i := slices.Index(codes, wire.CodeGroupSubscribed); i >= 0 {
			return wire.Errorf(codes[i], "group %q is consuming topic %s", name, c.config.Cluster.TopicByID(ids[i].Topic).Name)
		}
		if err == nil {
			g.shard.appendAll(g.deleteOffsets(ids))
			g.shard.Commit(done)
		}
		return err
	})
}

func (g *group) deletable(ids []wire.PartitionID) (codes []wire.Code, free []wire.PartitionID, err error) {
	if len(g.members) > 0 && g.isClassic() && g.protocolType != consumerProtocol {
		return nil, nil, g.errNotEmpty() // its subscriptions are opaque
	}
	subscribed := g.subscriptions()
	codes = make([]wire.Code, len(ids))
	for i, id := range ids {
		if _, ok := subscribed[id.Topic]; ok {
			codes[i] = wire.CodeGroupSubscribed
		} else {
			free = append(free, id)
		}
	}
	return codes, free, nil
}
