package tier

import (
	"errors"
	"slices"
	"sort"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// continueFromStore takes the next step for a new leader whose log lacks uploaded records.
// It aborts the transactions that the store has only in part, and then lets the log restart
// at the store's end, with the producers from there.
func (a *archiver) continueFromStore() (edit, error) {
	image := a.Image()
	if !a.leads(image) {
		return nil, nil
	}
	if a.Store == nil {
		return nil, ErrNoStore
	}
	ptr, _ := lookup(image, a.id)
	if !a.checked {
		if next, err := a.checkHead(ptr); !a.checked && err != errStoreAhead {
			return next, err
		}
	}
	root, err := a.getManifest(ptr.manifest)
	if unreadable(err) || err == nil && ptr.manifest.end != ptr.next() {
		root = new(node) // reads report the damage, and writes must go on
	} else if err != nil {
		return nil, err
	}
	config := &image.TopicByID(a.id.Topic).Config
	copied := config.Mirror == coord.MirrorTarget || config.Mirror == coord.MirrorRestoring // its source has the rest
	if len(root.open) > 0 && a.checked && !copied {
		return a.abortCut(root, ptr)
	}
	c := repl.Continuation{Epoch: a.epoch, End: ptr.next()}
	c.Producers = storage.ReplayProducers(a.id, root.producers, config.Storage()).Snapshot(c.End)
	if c.Shared, err = a.sharedEnd(a.p.View().Log, ptr); err == nil {
		a.p.ContinueArchive(c)
	}
	return nil, err
}

func unreadable(err error) bool {
	return errors.Is(err, wire.ErrCorrupt) || errors.Is(err, objstore.ErrMissing)
}

// abortCut returns the commit of abort markers for root's open transactions. Their coordinators
// are not asked: they may have committed records that no replica has any more.
func (a *archiver) abortCut(root *node, ptr pointer) (_ edit, err error) {
	next := ptr
	next.generation++
	next.epoch = a.epoch
	key := a.newKey(a.id, objectName{ptr.end, next.generation, a.epoch}, ".log")
	if next.end, err = a.putAborts(root, ptr, a.id, a.epoch, key); err != nil {
		return nil, err
	}
	if next.manifest, err = a.putManifest(root, next.generation); err != nil {
		return nil, err
	}
	return replacePointer(ptr, next), nil
}

// sharedEnd returns the offset up to which a local log is known to match the store.
// Two logs that have the same leader epoch at an offset match up to there.
func (t *Tier) sharedEnd(log *storage.View, ptr pointer) (_ wire.Offset, failure error) {
	from, to := max(log.Start(), ptr.start), min(log.End(), ptr.end)
	differs := func(at wire.Offset) bool {
		if failure != nil {
			return true
		}
		epoch, err := t.epochAt(ptr.manifest, at)
		if !unreadable(err) {
			failure = err
		}
		return err != nil || epoch != log.EpochBefore(at+1)
	}
	switch {
	case from >= to || differs(from):
		return log.Start(), failure
	case !differs(to - 1):
		return to, nil
	}
	matching := sort.Search(int(to-from), func(i int) bool { return differs(from + wire.Offset(i)) })
	return from + wire.Offset(matching), failure
}

// epochAt reads the leader epoch of an offset under r. It is wire.NoEpoch if there is no such batch.
func (t *Tier) epochAt(r ref, at wire.Offset) (wire.Epoch, error) {
	for r.kind != kindBlock {
		n, err := t.getNode(r)
		if err != nil {
			return wire.NoEpoch, err
		}
		i := slices.IndexFunc(n.children, func(child ref) bool { return child.end > at })
		if i < 0 {
			return wire.NoEpoch, nil
		}
		r = n.children[i]
	}
	data, err := t.get(r)
	if err != nil {
		return wire.NoEpoch, err
	}
	for b, err := range wire.Batches(data) {
		if err == nil && b.BaseOffset() <= at && at < b.NextOffset() {
			return b.LeaderEpoch(), nil
		}
	}
	return wire.NoEpoch, nil
}
