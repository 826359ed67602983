package checkpoint

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// links holds a mirror's links by their ids in the source. One is replaced whenever its copy's metadata changes.
type links = cow.Map[wire.TopicID, *meta.Link]

func changedLinks(a, b links) (sources []wire.TopicID) {
	for x, y := range cow.Diff(a, b) {
		sources = append(sources, cmp.Or(x, y).Source)
	}
	return sources
}

// A catalog knows a mirror's copies and their progress. All its ids are the source's.
type catalog struct {
	cache meta.LinkCache
	links links
	view  standby.Copies

	base    standby.Topics
	absent  cut.Set // linked, but not in base
	stale   cut.Set // the progress may have fallen, or is not known
	lagging cut.Set // absent, and far behind
}

func (c *catalog) link(source wire.TopicID) *meta.Link { return cow.Get(c.links, source) }

// followImage must always get the same mirror.
func (c *catalog) followImage(image *coord.Image, mirror string) {
	old := c.cache
	if c.cache.Update(image, mirror).Version == old.Version {
		return
	}
	before := c.links
	c.links = cow.Fork(before)
	for _, name := range c.cache.Changed {
		if i, had := meta.SearchLinks(old.Links, name); had {
			cow.Set(&c.links, old.Links[i].Source, nil)
		}
	}
	for _, name := range c.cache.Changed {
		if i, has := meta.SearchLinks(c.cache.Links, name); has {
			cow.Set(&c.links, c.cache.Links[i].Source, new(c.cache.Links[i]))
		}
	}
	var stale cut.SetChange
	var replaced []standby.Copy
	for _, id := range changedLinks(c.links, before) {
		l := c.link(id)
		stale.Put(id, l != nil)
		if l == nil {
			replaced = append(replaced, standby.Copy{Source: id})
		} else if l.Topic.ID != c.view.Local(id) {
			replaced = append(replaced, standby.Copy{Source: id, Local: l.Topic.ID})
		}
	}
	c.view, c.stale = c.view.With(replaced...), c.stale.Apply(stale)
	c.findAbsent(stale.IDs())
}

func (c *catalog) followBase(base standby.Topics) {
	changed := base.Changed(c.base)
	c.base = base
	c.findAbsent(changed)
}

func (c *catalog) findAbsent(among []wire.TopicID) {
	var absent cut.SetChange
	for _, id := range among {
		l, t := c.link(id), c.base.Find(id)
		absent.Put(id, l != nil && (t == nil || t.Local != l.Topic.ID))
	}
	c.absent, c.lagging = c.absent.Apply(absent), c.lagging.Without(absent.Removed...)
}

// copies returns the catalog for the current metadata.
func (k *Checkpointer) copies() *catalog {
	k.catalog.followImage(k.s.Image(), k.r.Name)
	return &k.catalog
}

// links returns the topics that the mirror writes. The caller must not change them.
func (k *Checkpointer) links() []meta.Link { return k.copies().cache.Links }

// poll asks the leaders how far they have copied the topics for which that matters.
func (k *Checkpointer) poll(co *task.Coro, r *upstream.Instance) error {
	c := k.copies()
	var asked []*meta.Link
	byLeader := map[wire.NodeID][]string{}
	for _, id := range cut.Distinct(slices.AppendSeq(slices.AppendSeq(k.queue.Awaited(), c.stale.All()), c.absent.All())) {
		l := c.link(id)
		if l == nil {
			continue
		}
		asked = append(asked, l)
		for _, p := range l.Topic.States {
			byLeader[p.Leader] = append(byLeader[p.Leader], l.Topic.Name)
		}
	}
	delete(byLeader, wire.NoNode)
	progress, lagging := map[wire.PartitionID]standby.Progress{}, map[wire.TopicID]bool{}
	err := host.Each(co, slices.Sorted(maps.Keys(byLeader)), func(co *task.Coro, node wire.NodeID) error {
		data, err := AskPeer(co, k.s, node, ProgressRequest{k.address(r), slices.Compact(byLeader[node])}, nil)
		for _, b := range data {
			fetch.ReadProgress(b, progress, lagging)
		}
		return err
	})
	if r == k.r { // else a copy may have been rewound since
		k.copies().noteProgress(asked, progress, lagging, err == nil)
	}
	return err
}

// noteProgress takes the responses about some links, by the local ids. all says that every leader has responded.
func (c *catalog) noteProgress(asked []*meta.Link, progress map[wire.PartitionID]standby.Progress, lagging map[wire.TopicID]bool, all bool) {
	var changes []standby.Copy
	var stale, behind cut.SetChange
	for _, l := range asked {
		if c.view.Local(l.Source) != l.Topic.ID {
			continue
		}
		x, known := standby.Copy{Source: l.Source, Local: l.Topic.ID}, c.link(l.Source) == l
		for n := range int32(len(l.Topic.States)) {
			p, reported := progress[wire.PartitionID{Topic: x.Local, Partition: n}]
			x.Progress, known = append(x.Progress, p), known && reported
		}
		changes = append(changes, x)
		stale.Put(l.Source, !known)
		if all {
			behind.Put(l.Source, lagging[x.Local] && c.absent.Has(l.Source))
		}
	}
	c.view, c.stale, c.lagging = c.view.With(changes...), c.stale.Apply(stale), c.lagging.Apply(behind)
}
