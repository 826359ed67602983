package repl

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// maxFeedBytes bounds one partition's share of a response.
const maxFeedBytes = 4 << 20

// maxPrefetchFeeds is the largest session that reads ahead. In a larger one, the
// reads and appends of different partitions overlap anyway.
const maxPrefetchFeeds = 4

// A feed is one partition of a session. The session's mutex guards it.
type feed struct {
	session *session
	queued  [2]atomic.Bool // by feedQueue.slot
	next    [2]*feed       // guarded by the queue

	p        *Partition           // nil: not hosted
	at       wire.ReplicaPosition // written under p.feeds.mu too, for the turn to read
	answered uint64               // the last token that got a result
	loading  bool                 // a worker prepares the result
	loaded   *wire.ReplicaResult  // by that worker; with CodeOK, the batches below Offset are in memory
}

// feeds are the sessions that fetch one partition.
type feeds struct {
	reported atomic.Bool             // positions changed since the turn last looked
	list     atomic.Pointer[[]*feed] // copied on write
	mu       sync.Mutex
}

func (fs *feeds) all() []*feed {
	if l := fs.list.Load(); l != nil {
		return *l
	}
	return nil
}

func (fs *feeds) set(f *feed, present bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(fs.all()), func(g *feed) bool { return g == f })
	if present {
		list = append(list, f)
	}
	fs.list.Store(&list)
	fs.reported.Store(true)
}

// newest returns a follower's latest position. It has two while it changes lanes.
func (fs *feeds) newest(node wire.NodeID) (brokerEpoch int64, at wire.ReplicaPosition, ok bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.all() {
		s := f.session
		if s.node == node && f.at.Token != 0 && (!ok || cmp.Or(cmp.Compare(s.brokerEpoch, brokerEpoch), cmp.Compare(f.at.Token, at.Token)) >= 0) {
			brokerEpoch, at, ok = s.brokerEpoch, f.at, true
		}
	}
	return brokerEpoch, at, ok
}

// announce queues the feeds for what changed between two published views.
func (fs *feeds) announce(old, v *View) {
	for _, f := range fs.all() {
		switch {
		case v.End != old.End || v.Start != old.Start || v.Epoch != old.Epoch || v.Leading != old.Leading:
			f.session.urgent.push(f)
		case v.Committed != old.Committed || v.CleanedByAll != old.CleanedByAll:
			f.session.lazy.push(f)
		}
	}
}

// sendToPeers sends the responses and requests that the last turn made due.
func (p *Partition) sendToPeers() {
	for _, f := range p.feeds.all() {
		f.session.respond()
	}
	if f := p.fetcher.Load(); f != nil {
		f.send()
	}
}

func (f *feed) bind(p *Partition) {
	if f.p != nil {
		f.p.feeds.set(f, false)
	}
	if f.p = p; p != nil {
		p.feeds.set(f, true)
		f.session.urgent.push(f)
	}
}

func (f *feed) move(at wire.ReplicaPosition) {
	if f.p == nil {
		f.at = at
		return
	}
	f.p.feeds.mu.Lock()
	f.at = at
	f.p.feeds.mu.Unlock()
	f.p.feeds.reported.Store(true)
	f.session.urgent.push(f)
}

func (a *Assignment) rewritten() bool { return a.UncleanEpoch > 0 || a.RewindEpoch > 0 }

// compare judges a follower's log, which ends at end with a batch of lastEpoch,
// against the leader's. OK: it is a prefix. TRUNCATED: the logs agree at most up
// to the returned end of the returned epoch. OUT_OF_RANGE: the leader no longer
// has the records that would connect them.
//
// An empty log may have no epoch. If committed offsets were ever rewritten, its
// start may stem from the lost history, and would later trim the new records.
func compare(leader *storage.View, lastEpoch wire.Epoch, end wire.Offset, rewritten bool) (wire.Code, wire.Epoch, wire.Offset) {
	if lastEpoch != wire.NoEpoch {
		epoch, epochEnd := leader.EpochEnd(lastEpoch)
		if epoch == wire.NoEpoch && leader.Start() > 0 {
			return wire.CodeOutOfRange, 0, 0
		}
		if epoch != lastEpoch || epochEnd < end {
			return wire.CodeTruncated, epoch, epochEnd
		}
	}
	if end < leader.FirstBase() || end > leader.End() || rewritten && lastEpoch == wire.NoEpoch && end > leader.Start() {
		return wire.CodeOutOfRange, 0, 0
	}
	return wire.CodeOK, 0, 0
}

// serve adds the feed's result to r if there is news. Changed watermarks alone
// are news only with lazy. A follower in another leader epoch gets no result:
// one of the two is about to get newer metadata.
func (f *feed) serve(r *response, lazy bool) {
	if f.p == nil || f.loading || f.answered == f.at.Token {
		return
	}
	v, at := f.p.View(), &f.at
	if !v.Leading || v.Err != nil || v.Epoch != at.LeaderEpoch {
		return
	}
	if f.loaded != nil && f.loaded.Token != at.Token {
		f.loaded = nil
	}
	res := wire.ReplicaResult{ID: at.ID, Token: at.Token, Start: v.Start, HighWatermark: v.Committed, CleanedByAll: v.CleanedByAll}
	res.Code, res.Epoch, res.Offset = compare(v.Log, at.LastEpoch, at.End, v.rewriteEpoch > 0)
	switch {
	case res.Code == wire.CodeTruncated:
	case f.loaded != nil && f.loaded.Code != wire.CodeOK:
		res = *f.loaded
	case res.Code == wire.CodeOutOfRange:
		f.load(v, res, 0)
		return
	case at.End < v.End:
		if !f.attach(r, v, &res) {
			return
		}
	case at.LeaderStart < v.Start:
	case at.HighWatermark >= v.Committed && at.CleanedByAll == v.CleanedByAll:
		return
	case !lazy:
		f.session.lazy.push(f)
		return
	}
	f.answered, f.loaded = at.Token, nil
	r.results = append(r.results, res)
	r.bytes += int(res.Bytes) + len(res.State)
}

// attach adds the batches at the follower's log end to r. It returns false if
// they must be read from disk first, or wait for the next response.
func (f *feed) attach(r *response, v *View, res *wire.ReplicaResult) bool {
	limit := min(r.maxBytes, maxFeedBytes)
	found, ok := f.locate(v, min(limit, r.maxBytes-r.bytes))
	switch {
	case !ok:
		f.load(v, *res, limit)
		return false
	case r.bytes > 0 && r.bytes+int(found.Len) > r.maxBytes:
		found.Done()
		f.session.urgent.push(f)
		r.maxBytes = r.bytes
		return false
	}
	res.Bytes = uint32(found.Len)
	r.files = append(r.files, found.FileRange)
	if s := f.session; s.lane == LaneCatchUp && found.Next < v.End && len(s.feeds) <= maxPrefetchFeeds {
		f.prefetch(v, found.Next, limit)
	}
	return true
}

// prefetch reads and verifies the next batches while the follower appends the
// previous ones. The fetch that needs them reports any error.
func (f *feed) prefetch(v *View, from wire.Offset, maxBytes int) {
	p := f.p
	f.loading = true
	p.dir.reads.submit(p.set, func() {
		p.aside("replica fetch", func() error {
			found, err := v.Log.Find(from, v.End, maxBytes)
			if err != nil || found.Len == 0 {
				return err
			}
			if !found.Sound() {
				err = found.Check()
			}
			found.Done()
			return err
		})
		f.resume(nil)
	})
}

// resume queues the feed again after a worker has prepared loaded, which may be nil.
func (f *feed) resume(loaded *wire.ReplicaResult) {
	s := f.session
	s.mu.Lock()
	f.loading, f.loaded = false, loaded
	s.mu.Unlock()
	s.urgent.push(f)
	s.respond()
}

// locate returns batches that can be sent without waiting for the disk. The
// follower checks their CRCs, so the tail of the log goes out unexamined.
func (f *feed) locate(v *View, maxBytes int) (storage.Range, bool) {
	from, find, bound := max(f.at.End, v.Start), v.Log.FindCached, v.End
	if f.loaded != nil {
		find, bound = v.Log.Find, f.loaded.Offset
	}
	found, err := find(from, bound, maxBytes)
	if err != nil || found.Len == 0 {
		return found, false
	}
	tail := f.session.lane == LaneSync && found.Next == v.End
	verified := tail || found.Sound() // Sound also holds off drop-behind until Done
	if found.First > f.at.End || f.loaded == nil && (f.at.Verify || !verified) {
		found.Done()
		return found, false
	}
	return found, true
}

// load prepares res on a worker and queues the feed again.
func (f *feed) load(v *View, res wire.ReplicaResult, maxBytes int) {
	p, end := f.p, f.at.End
	f.loading = true
	done := func() { f.resume(&res) }
	p.dir.reads.submit(p.set, func() {
		if err := p.aside("replica fetch", func() error { return p.readAhead(v, end, maxBytes, &res) }); err != nil {
			res.Code = wire.CodeStorageError
		}
		code := res.Code
		if code == wire.CodeOK {
			done()
			return
		}
		res.Code = wire.CodeStorageError
		if !p.withLog(func(_ mem.Now, err error) {
			if err == nil && p.leading && p.leader.epoch == v.Epoch {
				p.completeResult(&res, code, end)
			}
			p.set.spawn(done)
		}) {
			done()
		}
	})
}

// completeResult finishes, in the turn, a result for which readAhead found no batches.
func (p *Partition) completeResult(res *wire.ReplicaResult, code wire.Code, end wire.Offset) {
	switch code {
	case wire.CodeOutOfRange:
		res.Code, res.State = code, p.log.ProducersBefore(res.Offset)
	case wire.CodeCorrupt:
		if epoch, to, ok := p.skippable(max(end, p.offsets.start)); ok {
			res.Code, res.Epoch, res.Offset = code, epoch, to
		}
	default:
		if err := p.log.View().Unreadable(); err != nil && len(p.role.ISR) > 1 {
			p.reportUnfit(err)
		}
	}
}

// readAhead reads and verifies the batches at a follower's log end, and sets
// res.Offset to where they end. If the follower must restart its log, it sets
// OUT_OF_RANGE and the offset of the first batch; if they are damaged, CORRUPT.
func (p *Partition) readAhead(v *View, end wire.Offset, maxBytes int, res *wire.ReplicaResult) error {
	from, restart := max(end, v.Start), res.Code == wire.CodeOutOfRange
	if restart {
		from = v.Start
	}
	found, err := v.Log.Find(from, v.End, maxBytes)
	if err == nil && found.Len > 0 {
		found.Sound() // or drop-behind would evict the range before it is sent
		defer found.Done()
		err = found.Check()
	}
	var bad *storage.CorruptRange
	switch {
	case errors.As(err, &bad):
		p.tellDamage()
		if found.Next = bad.From; bad.From <= from {
			res.Code, found.First = wire.CodeCorrupt, max(bad.From, v.Log.FirstBase())
		}
	case err != nil:
		return err
	}
	res.Offset = found.Next
	if restart || found.First > end {
		res.Code, res.Offset = wire.CodeOutOfRange, found.First
	}
	return nil
}
