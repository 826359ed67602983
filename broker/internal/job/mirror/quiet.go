package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A quiet is a broker's view of whether a mirror needs its manager.
type quiet struct {
	Base    int64 // the number of the base, if this broker's keeper has just renewed it
	Trouble bool
}

// quietOf takes a nil keeper on the other brokers.
func quietOf(r *runner, k *keeper) quiet {
	lasting := r.Now().Mono-r.trouble.since >= 2*retryDelay // unlike that of a new leader which waits for its replicas
	q := quiet{Trouble: r.trouble.cause != "" && (lasting || slices.ContainsFunc(r.awake, func(p *partition) bool { return p.Fatal }))}
	if k != nil && k.taker.renewed && k.taker.under == k.setup() {
		q.Base = k.base.Number
	}
	return q
}

// quietBase returns a number that lasts while no topic or group of the mirror changes in the source,
// the keeper's setup stays, and nothing fails. Otherwise it returns 0.
func quietBase(co *task.Coro, in *instance) int64 {
	image := in.Image()
	store := image.Partition(storePartition)
	if image.Level() < feature.LargeCuts || store == nil || store.Leader == wire.NoNode {
		return 0
	}
	ask := func(co *task.Coro, node wire.NodeID) (q quiet) {
		if _, err := in.askPeer(co, node, actQuiet, order{Mirror: in.Name, Version: in.version}, &q); err != nil {
			return quiet{Trouble: true}
		}
		return q
	}
	base := ask(co, store.Leader).Base
	each(co, image.Brokers(), func(co *task.Coro, b *coord.Broker) error {
		if base != 0 && !b.Fenced && image.Load(b.Node).Replicas > 0 && ask(co, b.Node).Trouble {
			base = 0
		}
		return nil
	})
	return base
}

// A refreshed is the state of both clusters before the manager last copied settings and holds. The zero value is none.
type refreshed struct {
	base  int64 // see quietBase
	image *coord.Image
}

// renew refreshes the copies whose settings have changed here, and reports whether a whole refresh would find no more.
func (last *refreshed) renew(co *task.Coro, r *round, base int64, image *coord.Image) bool {
	old, stale := *last, r.source.stale
	*last = refreshed{}
	same := base != 0 && base == old.base && image.Level() == old.image.Level()
	for _, table := range []string{ownership.Table, ownership.OriginTable} {
		same = same && image.TableVersion(table) == old.image.TableVersion(table)
	}
	if !same {
		return false
	}
	altered, ok := alteredCopies(r.record, old.image, image)
	if !ok || len(altered) > 0 && r.confirm(co) != nil {
		return false
	}
	err := each(co, altered, func(co *task.Coro, l link) error {
		return r.followSettings(co, wire.TopicMeta{Name: l.topic.Name, ID: l.source}, l.topic)
	})
	if err != nil || r.source.stale != stale {
		return false
	}
	*last = refreshed{base, image}
	return true
}

// alteredCopies returns the mirror's topics whose settings or overrides differ between two images.
// ok is false if a change concerns the selection of topics, the scope of ACLs, holds or origins.
func alteredCopies(rec record, old, image *coord.Image) (altered []link, ok bool) {
	var ids []wire.TopicID
	for before, after := range image.TopicChanges(old) {
		t := cmp.Or(after, before)
		switch {
		case before == nil || after == nil || before.Trashed() != after.Trashed():
			if rec.ACLs || rec.matchesTopic(t.Name) || isHandlerTopic(t.Name) {
				return nil, false
			}
		case before.Config.Cleanup != t.Config.Cleanup || before.Config.Mirror != t.Config.Mirror || before.Config.DelayTarget != t.Config.DelayTarget:
			return nil, false
		case before.Config != t.Config:
			ids = append(ids, t.ID)
		}
	}
	for key := range image.ChangedKeys(old, coord.OverridesTable) {
		id, _ := splitKey(key)
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if t := image.TopicByID(id); t != nil {
			if l, linked := linkOf(image, rec.Name, t.Name); linked && !l.promoted() {
				altered = append(altered, l)
			}
		}
	}
	// The origins of a retry topic need a listing of the source.
	return altered, !slices.ContainsFunc(altered, func(l link) bool { return wire.IsRetryTopic(l.topic.Name) })
}
