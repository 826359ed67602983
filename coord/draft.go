package coord

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// A draft is an image in the making: one goroutine replays records into it
// until it is published. Topics and tables are copied at their first change.
type draft struct {
	Image
	ownTopics map[*Topic]bool
	ownTables map[*table]bool
}

// edit returns a draft that starts as i.
func (i *Image) edit() *draft {
	d := &draft{Image: *i, ownTopics: map[*Topic]bool{}, ownTables: map[*table]bool{}}
	d.topics, d.deleted, d.names = i.topics.Fork(), i.deleted.Fork(), i.names.Fork()
	d.brokers, d.hosted, d.loads = i.brokers.Fork(), i.hosted.Fork(), i.loads.Fork()
	d.tables = i.tables.Fork()
	d.requests = slices.Clip(i.requests) // so that the first append copies
	return d
}

// putTopic stores t under id; nil removes the topic.
func (d *draft) putTopic(id wire.TopicID, t *Topic) {
	d.topics.Set(id, t)
	d.listed = new(topicList)
}

// editTopic returns a topic that may be changed in place, or nil.
func (d *draft) editTopic(id wire.TopicID) *Topic {
	t := d.topics.Get(id)
	if t == nil || d.ownTopics[t] {
		return t
	}
	own := *t
	own.Partitions, own.States = slices.Clone(t.Partitions), slices.Clone(t.States)
	d.ownTopics[&own] = true
	d.putTopic(id, &own)
	return &own
}

func (d *draft) addTopic(t *Topic) {
	d.putTopic(t.ID, t)
	d.names.Set(t.Name, t.ID)
	d.partitions += len(t.States)
	for _, p := range t.States {
		d.countReplicas(p, 1)
		d.countLeader(p, 1)
	}
}

func (d *draft) deleteTopic(t *Topic) {
	d.putTopic(t.ID, nil)
	d.names.Set(t.Name, 0)
	gone := *t
	gone.Holders = nil
	for _, p := range t.States {
		d.countReplicas(p, -1)
		d.countLeader(p, -1)
		gone.Holders = append(gone.Holders, p.Replicas...)
	}
	slices.Sort(gone.Holders)
	gone.Holders = slices.Clone(slices.Compact(gone.Holders))
	d.deleted.Set(t.ID, &gone)
}

func (d *draft) forgetTopic(t *Topic) {
	d.deleted.Set(t.ID, nil)
	d.partitions -= len(t.States)
}

// release notes that node has no files of the deleted topic t.
func (d *draft) release(t *Topic, node wire.NodeID) {
	rest := *t
	if rest.Holders = without(t.Holders, node); len(rest.Holders) == 0 {
		d.forgetTopic(t)
	} else {
		d.deleted.Set(t.ID, &rest)
	}
}

// setPartition replaces partition n of t, which editTopic returned, or appends
// it if n is the number of partitions.
func (d *draft) setPartition(t *Topic, n int, p *Partition) {
	old := t.state(n)
	if old == nil {
		t.States, t.Partitions = append(t.States, p), append(t.Partitions, p.place())
		d.partitions++
		d.countReplicas(p, 1)
		d.countLeader(p, 1)
		return
	}
	t.States[n], t.Partitions[n] = p, p.place()
	if !old.sameReplicas(p) {
		d.countReplicas(old, -1)
		d.countReplicas(p, 1)
	}
	if old.Leader != p.Leader {
		d.countLeader(old, -1)
		d.countLeader(p, 1)
	}
}

func (d *draft) countReplicas(p *Partition, by int) {
	for n, node := range p.Replicas {
		load := d.loads.Get(node)
		load.Replicas += by
		if n == 0 {
			load.Preferred += by
		}
		d.loads.Set(node, load)
		dir := string(p.Dirs[n][:])
		d.hosted.Set(dir, d.hosted.Get(dir)+by)
	}
}

func (d *draft) countLeader(p *Partition, by int) {
	load := d.loads.Get(p.Leader)
	load.Leaders += by
	d.loads.Set(p.Leader, load)
}

func (d *draft) remember(r request) {
	if r.id == (wire.UUID{}) {
		return
	}
	if len(d.requests) == MaxRequests {
		d.requests = d.requests[1:]
	}
	d.requests = append(d.requests, r)
}
