package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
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
	d.topics, d.deleted, d.names = cow.Fork(i.topics), cow.Fork(i.deleted), cow.Fork(i.names)
	d.brokers, d.hosted, d.loads = cow.Fork(i.brokers), cow.Fork(i.hosted), cow.Fork(i.loads)
	d.tables, d.requestIDs, d.redefined = cow.Fork(i.tables), cow.Fork(i.requestIDs), 0
	d.owned = cow.Fork(i.owned)
	d.requests = slices.Clip(i.requests) // so that the first append copies
	return d
}

// putTopic stores t under id; nil removes the topic.
func (d *draft) putTopic(id wire.TopicID, t *Topic) {
	cow.Set(&d.topics, id, t)
	d.listed = new(topicList)
}

// editTopic returns a topic that may be changed in place, or nil.
func (d *draft) editTopic(id wire.TopicID) *Topic {
	t := cow.Get(d.topics, id)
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
	cow.Set(&d.names, t.Name, t.ID)
	d.partitions += len(t.States)
	d.countOwned(t, len(t.States))
	for _, p := range t.States {
		d.countReplicas(p, 1)
		d.countLeader(p, 1)
	}
}

func (d *draft) deleteTopic(t *Topic) {
	d.putTopic(t.ID, nil)
	cow.Set(&d.names, t.Name, 0)
	d.countOwned(t, -len(t.States))
	gone := *t
	gone.Holders = nil
	for _, p := range t.States {
		d.countReplicas(p, -1)
		d.countLeader(p, -1)
		gone.Holders = append(gone.Holders, p.Replicas...)
	}
	slices.Sort(gone.Holders)
	gone.Holders = slices.Clone(slices.Compact(gone.Holders))
	cow.Set(&d.deleted, t.ID, &gone)
}

func (d *draft) forgetTopic(t *Topic) {
	cow.Set(&d.deleted, t.ID, nil)
	d.partitions -= len(t.States)
}

// release notes that node has no files of the deleted topic t.
func (d *draft) release(t *Topic, node wire.NodeID) {
	rest := *t
	if rest.Holders = without(t.Holders, node); len(rest.Holders) == 0 {
		d.forgetTopic(t)
	} else {
		cow.Set(&d.deleted, t.ID, &rest)
	}
}

// setPartition replaces partition n of t, which editTopic returned, or appends
// it if n is the number of partitions.
func (d *draft) setPartition(t *Topic, n int, p *Partition) {
	old := t.state(n)
	if old == nil {
		t.States, t.Partitions = append(t.States, p), append(t.Partitions, p.place())
		d.partitions++
		d.countOwned(t, 1)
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

// reconfigure replaces the settings of t, which editTopic returned.
func (d *draft) reconfigure(t *Topic, settings, inherited []wire.Setting) error {
	d.countOwned(t, -len(t.States))
	t.safeDefaults = d.level >= feature.SafeTopicDefaults
	err := t.configure(settings, inherited...)
	d.countOwned(t, len(t.States))
	return err
}

func (d *draft) countOwned(t *Topic, by int) {
	cow.Set(&d.owned, t.Config.Owner, cow.Get(d.owned, t.Config.Owner)+by)
}

func (d *draft) countReplicas(p *Partition, by int) {
	for n, node := range p.Replicas {
		load := cow.Get(d.loads, node)
		load.Replicas += by
		if n == 0 {
			load.Preferred += by
		}
		cow.Set(&d.loads, node, load)
		dir := string(p.Dirs[n][:])
		cow.Set(&d.hosted, dir, cow.Get(d.hosted, dir)+by)
	}
}

func (d *draft) countLeader(p *Partition, by int) {
	load := cow.Get(d.loads, p.Leader)
	load.Leaders += by
	cow.Set(&d.loads, p.Leader, load)
}

func (d *draft) remember(r request) {
	if r.id == (wire.UUID{}) {
		return
	}
	if len(d.requests) == MaxRequests {
		if oldest := d.requests[0]; d.request(oldest.id) == oldest {
			cow.Set(&d.requestIDs, string(oldest.id[:]), nil)
		}
		d.requests = d.requests[1:]
	}
	d.requests = append(d.requests, &r)
	cow.Set(&d.requestIDs, string(r.id[:]), &r)
}
