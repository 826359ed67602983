package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A quiet is a broker's view of whether a mirror needs its manager. Only the keeper's broker sets more than Trouble.
type quiet struct {
	// Base is the number of the base if that has just been renewed, and else 0. It lasts while no
	// log or group of the mirror changes in the source, and the keeper's setup stays.
	Base      int64
	Complete  bool // the cuts succeed, and have exactly the topics that are being copied
	Watchable bool // the source serves cut.Watch
	Trouble   bool
}

// quiet returns this broker's view. k is nil on the other brokers.
func (k *keeper) quiet(trouble bool) quiet {
	q := quiet{Trouble: trouble}
	if k == nil {
		return q
	}
	q.Watchable, q.Complete = k.taker.last.HasSession(), k.taker.complete && !k.taker.failing()
	if k.taker.renewed && k.taker.under == k.setup() {
		q.Base = k.base.Number
	}
	return q
}

// askQuiet returns the keeper's view, without Base and Complete if any broker has trouble.
func askQuiet(co *task.Coro, in *instance) quiet {
	image := in.Image()
	store := image.Partition(storePartition)
	if image.Level() < feature.LargeCuts || store == nil || store.Leader == wire.NoNode {
		return quiet{}
	}
	ask := func(co *task.Coro, node wire.NodeID) (q quiet) {
		if _, err := askPeer(co, in.host, node, actQuiet, order{Mirror: in.Name, Version: in.version}, &q); err != nil {
			return quiet{Trouble: true}
		}
		return q
	}
	q := ask(co, store.Leader)
	each(co, image.Brokers(), func(co *task.Coro, b *coord.Broker) error {
		if (q.Base != 0 || q.Complete) && !b.Fenced && image.Load(b.Node).Replicas > 0 && ask(co, b.Node).Trouble {
			q.Base, q.Complete = 0, false
		}
		return nil
	})
	return q
}

// A changeTracker follows the metadata of both clusters from round to round, and knows which of
// the manager's work still holds. With the zero value, none does.
type changeTracker struct {
	image   *coord.Image // of this cluster
	addr    string       // of the source's broker that has session
	session wire.UUID

	listed    quiet // before the last round that listed the source
	refreshed int64 // quiet.Base before the last refresh
	described bool  // the copies have the settings and origins of the source
}

func (c *changeTracker) forgetListing() { c.listed, c.refreshed = quiet{}, 0 }

// listingHolds reports whether a round would find no new topic, partition or failure, and no offsets to copy.
func (c *changeTracker) listingHolds(q quiet) bool {
	return q.Base != 0 && q.Base == c.listed.Base || q.Complete && c.listed.Complete
}

// update copies the settings of the topics that have changed in either cluster, and forgets what else that outdates.
func (c *changeTracker) update(co *task.Coro, r *round, q quiet) {
	there, old := c.watch(co, r.source, q), c.image
	c.image = r.Image()
	if there.All || old == nil || old.Level() != c.image.Level() || originsVersion(old) != originsVersion(c.image) {
		c.forgetListing()
		c.described = false
		return
	}
	names, relist := changedCopies(r.record, old, c.image)
	mirrored := func(name string) bool {
		_, linked := r.activeLink(name)
		return linked || r.matchesTopic(name)
	}
	if relist || there.Grown || slices.ContainsFunc(there.Deleted, mirrored) {
		c.forgetListing()
	}
	c.followSettings(co, r, append(names, there.Altered...))
}

func originsVersion(image *coord.Image) int64 {
	return image.TableVersion(ownership.Table) + image.TableVersion(ownership.OriginTable)
}

// watch makes one attempt, since a listing follows a failure.
func (c *changeTracker) watch(co *task.Coro, source *remote, q quiet) (found cut.TopicChanges) {
	addr, req := c.addr, cut.NewRequest(cut.Watch, c.session)
	c.addr, c.session = "", wire.UUID{}
	if !q.Watchable {
		return cut.TopicChanges{All: true}
	}
	source.tryBrokers(func(next string) error {
		addr = cmp.Or(addr, next)
		return nil
	})
	var resp wire.MirrorCutResponse
	err := source.call(co, addr, req, &resp)
	if err == nil {
		_, err = cut.Decode(resp.Body, nil, &found)
	}
	if err != nil || found.Session == (wire.UUID{}) {
		return cut.TopicChanges{All: true}
	}
	c.addr, c.session = addr, found.Session
	return found
}

// followSettings leaves to the next refresh what it cannot do for the copies among some topics.
func (c *changeTracker) followSettings(co *task.Coro, r *round, names []string) {
	var links []link
	stale := r.source.stale
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		l, linked := r.activeLink(name)
		if linked && wire.IsRetryTopic(name) { // its origins need a listing of the source
			c.described = false
		} else if linked {
			links = append(links, l)
		}
	}
	if len(links) > 0 && r.confirm(co) != nil {
		c.described = false
		return
	}
	err := each(co, links, func(co *task.Coro, l link) error {
		return r.followSettings(co, wire.TopicMeta{Name: l.topic.Name, ID: l.source}, l.topic)
	})
	c.described = c.described && err == nil && r.source.stale == stale
}

// changedCopies returns the topics that are new or have other settings or overrides in image.
// relist says that a change concerns the selection of topics, the scope of ACLs or the holds.
func changedCopies(rec record, old, image *coord.Image) (names []string, relist bool) {
	relist = old.TableVersion(linksTable) != image.TableVersion(linksTable)
	for before, after := range image.TopicChanges(old) {
		t := cmp.Or(after, before)
		switch {
		case before == nil || after == nil || before.Trashed() != after.Trashed():
			relist = relist || rec.ACLs || rec.matchesTopic(t.Name) || isHandlerTopic(t.Name)
		case before.Config.Cleanup != t.Config.Cleanup || before.Config.Mirror != t.Config.Mirror || before.Config.DelayTarget != t.Config.DelayTarget:
			relist = true
		case before.Config == t.Config && len(before.States) == len(t.States): // a round that adds partitions copies no settings
			continue
		}
		names = append(names, t.Name)
	}
	for key := range image.ChangedKeys(old, coord.OverridesTable) {
		id, _ := splitKey(key)
		if t := image.TopicByID(id); t != nil {
			names = append(names, t.Name)
		}
	}
	return names, relist
}
