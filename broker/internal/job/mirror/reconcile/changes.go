package reconcile

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A changeTracker follows the metadata of both clusters from round to round, and knows which of
// the reconciler's work still holds. With the zero value, none does.
type changeTracker struct {
	image   *coord.Image // of this cluster
	addr    string       // of the source's broker that has session
	session wire.UUID

	listed      checkpoint.Activity // before the last round that listed the source
	refreshed   int64               // quiet.Base before the last refresh
	refreshedAt time.Duration       // its time
	described   bool                // the copies have the settings and origins of the source
}

func (c *changeTracker) forgetListing() {
	c.listed, c.refreshed, c.refreshedAt = checkpoint.Activity{}, 0, 0
}

// listingHolds reports whether a round would find no new topic, partition or failure, and no offsets to copy.
func (c *changeTracker) listingHolds(q checkpoint.Activity) bool {
	return q.Base != 0 && q.Base == c.listed.Base || q.Complete && c.listed.Complete
}

// update copies the settings of the topics that have changed in either cluster, and forgets what else that outdates.
func (c *changeTracker) update(co *task.Coro, r *round, q checkpoint.Activity) {
	there, old := c.watch(co, r.Upstream, q), c.image
	c.image = r.Image()
	if there.All || old == nil || old.Level() != c.image.Level() || originsVersion(old) != originsVersion(c.image) {
		c.forgetListing()
		c.described = false
		return
	}
	names, relist := changedCopies(r.Record, old, c.image)
	mirrored := func(name string) bool {
		_, linked := r.activeLink(name)
		return linked || r.MatchesTopic(name)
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
func (c *changeTracker) watch(co *task.Coro, source *upstream.Client, q checkpoint.Activity) (found cut.TopicChanges) {
	addr, req := c.addr, cut.NewRequest(cut.Actions, cut.WatchRequest(c.session))
	c.addr, c.session = "", wire.UUID{}
	if !q.Watchable {
		return cut.TopicChanges{All: true}
	}
	source.TryBrokers(func(next string) error {
		addr = cmp.Or(addr, next)
		return nil
	})
	var resp wire.MirrorCutResponse
	err := source.Call(co, addr, req, &resp)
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
	var links []meta.Link
	stale := r.Upstream.StaleDescriptions
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		l, linked := r.activeLink(name)
		if linked && wire.IsRetryTopic(name) { // its origins need a listing of the source
			c.described = false
		} else if linked {
			links = append(links, l)
		}
	}
	if len(links) > 0 && r.Confirm(co) != nil {
		c.described = false
		return
	}
	err := host.Each(co, links, func(co *task.Coro, l meta.Link) error {
		return r.followSettings(co, wire.TopicMeta{Name: l.Topic.Name, ID: l.Source}, l.Topic)
	})
	c.described = c.described && err == nil && r.Upstream.StaleDescriptions == stale
}

// changedCopies returns the topics that are new or have other settings or overrides in image.
// relist says that a change concerns the selection of topics, the scope of ACLs or the holds.
func changedCopies(rec meta.Record, old, image *coord.Image) (names []string, relist bool) {
	relist = old.TableVersion(meta.LinksTable) != image.TableVersion(meta.LinksTable)
	for before, after := range image.TopicChanges(old) {
		t := cmp.Or(after, before)
		switch {
		case before == nil || after == nil || before.Trashed() != after.Trashed():
			relist = relist || rec.ACLs || rec.MatchesTopic(t.Name) || meta.IsHandlerTopic(t.Name)
		case before.Config.Cleanup != t.Config.Cleanup || before.Config.Mirror != t.Config.Mirror || before.Config.DelayTarget != t.Config.DelayTarget:
			relist = true
		case before.Config == t.Config && len(before.States) == len(t.States): // a round that adds partitions copies no settings
			continue
		}
		names = append(names, t.Name)
	}
	for key := range image.ChangedKeys(old, coord.OverridesTable) {
		id, _ := meta.SplitKey(key)
		if t := image.TopicByID(id); t != nil {
			names, relist = append(names, t.Name), relist || key == releaseKey(id)
		}
	}
	return names, relist
}
