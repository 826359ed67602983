package mirror

import (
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
	q := quiet{Trouble: r.trouble.cause != ""}
	if k != nil && k.taker.renewed && k.taker.under == k.setup() {
		q.Base = k.base.Number
	}
	return q
}

// quietBase returns a number that lasts while no topic or group of the mirror changes in either
// cluster, and nothing fails. Otherwise it returns 0.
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

// holds reports whether another refresh would find the same.
func (r *refreshed) holds(base int64, image *coord.Image) bool {
	same := base != 0 && base == r.base && image.Level() == r.image.Level() && !topicsDiffer(r.image, image)
	for _, table := range []string{coord.OverridesTable, ownership.Table, ownership.OriginTable} {
		same = same && image.TableVersion(table) == r.image.TableVersion(table)
	}
	*r = refreshed{}
	if same {
		*r = refreshed{base, image}
	}
	return same
}
