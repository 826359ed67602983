package checkpoint

import (
	"cmp"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	DropEvery   = 2 * time.Second // between the deletions of unused pages
	relistEvery = 5 * time.Minute // in case damage in a delay shard was skipped
	maxDrops    = 1 << 14         // in one request

	// A cut waits for bulkTime at most for the topics that lack more than fewPages, besides two for each partition.
	fewPages = 16
	bulkTime = 2 * time.Second
)

// A pageCopier gives this cluster's delay coordinators the pages that a checkpointer's cuts refer to.
type pageCopier struct {
	held             map[delay.PageID]bool // false: perhaps; nil: they must be listed
	losses           int64                 // of @delays, at that time
	dropAt, relistAt time.Duration
	freeAt           time.Duration // when the rate allows the next request
	fewFreeAt        time.Duration // likewise, counting only the topics that lack fewPages
}

// A wantedPage is a page with its ids in both clusters.
type wantedPage struct {
	source, local delay.PageID
	shard         int32 // in the source
}

func pagesIn(t *standby.Topic) iter.Seq[wantedPage] {
	return func(yield func(wantedPage) bool) {
		for _, p := range t.Pending {
			source := wire.PartitionID{Topic: p.Topic, Partition: p.Partition}
			for _, s := range t.Spans(p) {
				local := delay.PageID{Target: t.Copy(p.Partition), Number: p.CopyNumber(s)}
				if !yield(wantedPage{delay.PageID{Target: source, Number: int64(s.Page)}, local, p.Shard}) {
					return
				}
			}
		}
	}
}

// sync copies the pages of a new cut. It drops a page only if that cut lacks it too: the
// source has then replaced it for good, so a slow request can do no harm.
func (c *pageCopier) sync(co *task.Coro, k *Checkpointer, r *upstream.Instance, fresh *standby.Cut) error {
	x, now := pageSync{pageCopier: c, k: k, r: r}, k.s.Now().Mono
	losses := cut.Losses(k.s.Image().TopicByID(coord.DelaysTopic))
	if c.held == nil || now >= c.relistAt || losses != c.losses {
		if err := x.list(co); err != nil {
			return err
		}
		c.relistAt, c.losses = now+relistEvery, losses
	}
	if now >= c.dropAt {
		c.dropAt = now + DropEvery
		if err := x.dropUnused(co, fresh); err != nil {
			return err
		}
	}
	return x.copyMissing(co, fresh)
}

// copyMissing leaves out of the cut the topics whose many new pages take long, if the others can advance without them.
func (x pageSync) copyMissing(co *task.Coro, fresh *standby.Cut) error {
	divisible := fresh.Len() > 1 && fresh.Marks.Follow(x.k.base.Marks) && x.r.State == wire.MirrorRunning
	var few, many []wantedPage
	var bySize [bits.UintSize][]wantedPage // so that a busy topic does not wait behind an import
	for t := range fresh.Delayed() {
		missing := slices.DeleteFunc(slices.Collect(pagesIn(t)), func(p wantedPage) bool { return x.held[p.local] })
		if divisible && len(missing) > fewPages+2*len(t.Ends) {
			class := bits.Len(uint(len(missing))) / 2
			bySize[class] = append(bySize[class], missing...)
			many = append(many, missing...)
		} else {
			few = append(few, missing...)
		}
	}
	if err := x.copyAll(co, few); err != nil {
		return err
	}
	x.until = x.k.s.Now().Mono + bulkTime
	for _, pages := range bySize {
		if err := x.copyAll(co, pages); err != nil {
			return err
		}
	}
	behind := map[wire.TopicID]string{}
	for _, p := range many {
		if id := p.source.Target.Topic; !x.held[p.local] {
			behind[id] = fresh.Find(id).Name
		}
	}
	fresh.LeaveOut(behind, "its delayed records are being copied")
	return nil
}

func (x pageSync) copyAll(co *task.Coro, pages []wantedPage) error {
	byShard := map[int32][]wantedPage{}
	for _, p := range pages {
		byShard[p.shard] = append(byShard[p.shard], p)
	}
	return host.Each(co, slices.Sorted(maps.Keys(byShard)), func(co *task.Coro, shard int32) error { return x.copy(co, byShard[shard]) })
}

// A pageSync is one call of sync.
type pageSync struct {
	*pageCopier
	k     *Checkpointer
	r     *upstream.Instance
	until time.Duration // for the topics that lack many pages; 0 while it copies the others
}

func (x pageSync) change(co *task.Coro, change delay.CopyChange, pages ...[]byte) (lists []delay.CopyList, err error) {
	shard := x.k.s.Image().Partition(wire.PartitionID{Topic: coord.DelaysTopic, Partition: change.Shard})
	if shard == nil || shard.Leader == wire.NoNode || x.k.stopped {
		return nil, wire.CodeCoordinatorUnavailable
	}
	_, err = AskPeer(co, x.k.s, shard.Leader, CopiesRequest{x.k.address(x.r), change}, &lists, pages...)
	return lists, err
}

// list also makes the coordinators refuse the checkpointers of earlier epochs.
func (x pageSync) list(co *task.Coro) error {
	var changes []delay.CopyChange
	if shards := x.k.s.Image().TopicByID(coord.DelaysTopic); shards != nil {
		var topics []wire.TopicID
		for _, l := range x.k.links() {
			topics = append(topics, l.Topic.ID)
		}
		slices.Sort(topics)
		for n := range shards.States {
			changes = append(changes, delay.CopyChange{Shard: int32(n), List: topics})
		}
	}
	held := map[delay.PageID]bool{}
	err := host.Each(co, changes, func(co *task.Coro, change delay.CopyChange) error {
		lists, err := x.change(co, change)
		for _, l := range lists {
			for _, number := range l.Numbers {
				held[delay.PageID{Target: l.Target, Number: number}] = true
			}
		}
		return err
	})
	if err == nil {
		x.held = held
	}
	return err
}

// eachShard divides pages by their local shards, and calls f with the indexes of each one's.
func (x pageSync) eachShard(co *task.Coro, ids []delay.PageID, f func(*task.Coro, int32, []int) error) error {
	if len(ids) == 0 {
		return nil
	}
	shards, err := task.Await(co, func(done func(*coord.Topic, error)) {
		x.k.s.Coordinators.Locator.Topic(wire.DelayCoordinator, true, done)
	})
	if err != nil {
		return err
	}
	byShard := map[int32][]int{}
	for i, id := range ids {
		n := wire.ShardOf(id.Target.String(), len(shards.States))
		byShard[n] = append(byShard[n], i)
	}
	return host.Each(co, slices.Sorted(maps.Keys(byShard)), func(co *task.Coro, n int32) error { return f(co, n, byShard[n]) })
}

func (x pageSync) dropUnused(co *task.Coro, fresh *standby.Cut) error {
	unused := maps.Clone(x.held)
	unknown := map[wire.TopicID]bool{} // the source may still have their pages
	for source := range fresh.Unavailable {
		unknown[x.k.copies().view.Local(source)] = true
	}
	maps.DeleteFunc(unused, func(id delay.PageID, _ bool) bool { return unknown[id.Target.Topic] })
	previous := new(standby.Cut)
	for _, c := range append(x.k.queue.Cuts(), x.k.base, cmp.Or(x.k.saving, previous), fresh) {
		for t := range c.Delayed() {
			if previous.Find(t.Topic) == t {
				continue
			}
			for p := range pagesIn(t) {
				delete(unused, p.local)
			}
		}
		previous = c
	}
	ids := slices.SortedFunc(maps.Keys(unused), func(a, b delay.PageID) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Target.Topic, b.Target.Topic), cmp.Compare(a.Target.Partition, b.Target.Partition))
	})
	return x.eachShard(co, ids, func(co *task.Coro, shard int32, indexes []int) error {
		change := delay.CopyChange{Shard: shard}
		for _, i := range indexes[:min(len(indexes), maxDrops)] {
			change.Drop, x.held[ids[i]] = append(change.Drop, ids[i]), false
		}
		if _, err := x.change(co, change); err != nil {
			return err
		}
		for _, id := range change.Drop {
			delete(x.held, id)
		}
		return nil
	})
}

// copy takes pages of one shard of the source.
func (x pageSync) copy(co *task.Coro, wanted []wantedPage) error {
	slices.SortFunc(wanted, func(a, b wantedPage) int { return cmp.Compare(a.source.Number, b.source.Number) })
	for wanted = slices.Compact(wanted); len(wanted) > 0; {
		var source, local []delay.PageID
		for _, p := range wanted[:min(len(wanted), cut.MaxPages)] {
			source, local = append(source, p.source), append(local, p.local)
		}
		if !x.awaitRate(co) {
			return nil
		}
		pages, err := x.k.poller.ask(co, cut.PagesRequest(source), nil)
		if err != nil || len(pages) == 0 || len(pages) > len(source) {
			return cmp.Or(err, upstream.ErrOtherPartitions)
		}
		x.charge(pages)
		if err := x.store(co, local[:len(pages)], pages); err != nil {
			return err
		}
		wanted = wanted[len(pages):]
	}
	return nil
}

// awaitRate reports whether there is time for another request.
func (x pageSync) awaitRate(co *task.Coro) bool {
	for ; ; co.Sleep(stepInterval) {
		now, freeAt := x.k.s.Now().Mono, x.fewFreeAt
		if x.until != 0 {
			freeAt = x.freeAt
		}
		if x.until != 0 && max(now, freeAt) > x.until {
			return false
		}
		if now >= freeAt || x.r != x.k.r || x.r.State != wire.MirrorRunning || x.k.stopped {
			return true
		}
	}
}

func (x pageSync) charge(pages [][]byte) {
	for _, page := range pages {
		x.r.Received += int64(len(page))
		if x.r.Rate <= 0 {
			continue
		}
		earliest, cost := x.k.s.Now().Mono-time.Second, time.Duration(len(page))*time.Second/time.Duration(x.r.Rate)
		x.freeAt = max(x.freeAt, earliest) + cost
		if x.until == 0 {
			x.fewFreeAt = max(x.fewFreeAt, earliest) + cost
		}
	}
}

func (x pageSync) store(co *task.Coro, ids []delay.PageID, pages [][]byte) error {
	return x.eachShard(co, ids, func(co *task.Coro, shard int32, indexes []int) error {
		change, data := delay.CopyChange{Shard: shard}, [][]byte{}
		for _, i := range indexes {
			change.Add, data = append(change.Add, ids[i]), append(data, pages[i])
		}
		_, err := x.change(co, change, data...)
		for _, id := range change.Add {
			x.held[id] = err == nil
		}
		return err
	})
}
