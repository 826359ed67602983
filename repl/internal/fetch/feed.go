package fetch

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxFeedBytes bounds one partition's share of a response.
const maxFeedBytes = 4 << 20

// maxAheadBytes bounds a result sent ahead, so that a slow partition cannot fill
// the follower's backlog.
const maxAheadBytes = maxFeedBytes / baseCredits

// maxPrefetchFeeds is the largest session with one credit that reads ahead. In a larger one, the
// reads and appends of different partitions overlap anyway.
const maxPrefetchFeeds = 4

// A feed is one partition of a session.
type feed struct {
	session *session
	readers atomic.Bool // at.Readers, for Announce

	// For the session's two queues, by feedQueue.slot.
	queued [2]atomic.Bool
	next   [2]*feed // guarded by the queue's mutex

	// Guarded by the session's mutex.
	source    *Source              // nil: the partition is not hosted
	at        peer.ReplicaPosition // written under source.mu too, for the event loop to read
	served    uint64               // the last token that got a result
	sent      wire.Offset          // where the next result starts; if 0, none is sent ahead
	current   bool                 // all that was urgent has been sent; each later change queues the feed
	watermark wire.Offset          // the last one sent for at.Token, or 0
	loading   bool                 // a worker is preparing the result
	loaded    *peer.ReplicaResult  // by that worker; with CodeOK, the batches below Offset are in memory

	prefetched wire.Offset // where serveAhead has last tried to load batches
}

// bind connects the feed to src, which may be nil.
func (f *feed) bind(src *Source) {
	if f.source != nil {
		f.source.set(f, false)
	}
	if f.source, f.sent = src, 0; src != nil {
		src.set(f, true)
		f.session.urgent.push(f)
	}
}

// move records the follower's new position, and reports whether the partition's event loop must see it.
func (f *feed) move(at *peer.ReplicaPosition, now time.Duration) (iterate bool) {
	if f.readers.Load() != at.Readers {
		f.readers.Store(at.Readers)
	}
	if at.Token != f.at.Token {
		f.watermark = 0
	}
	at.HighWatermark = max(at.HighWatermark, f.watermark) // the two may have crossed
	if f.source == nil {
		f.at = *at
		return false
	}
	f.source.mu.Lock()
	f.at = *at
	f.source.mu.Unlock()
	taken, commits := f.source.leader.Report(f.session.node, f.session.brokerEpoch, at, now)
	if !taken {
		f.source.MarkChanged()
	}
	if appendedAll := at.Token == f.served+1 && at.End == f.sent; !taken || !appendedAll || !f.current {
		f.session.urgent.push(f)
	}
	return !taken || commits
}

// Compare judges a follower's log, which ends at end with a batch of lastEpoch,
// against the leader's. OK: it is a prefix. TRUNCATED: the logs agree at most up
// to the returned end of the returned epoch. OUT_OF_RANGE: the leader no longer
// has the records that would connect them.
//
// An empty log may have no epoch. If committed offsets were ever rewritten, its
// start may stem from the lost history, and would later trim the new records.
func Compare(leader *storage.View, lastEpoch wire.Epoch, end wire.Offset, rewritten bool) (wire.Code, wire.Epoch, wire.Offset) {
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

// serve adds the feed's result to r, if it has one. Changed watermarks alone make
// a result only with lazy, or for a follower with readers. A follower in another leader
// epoch gets none: one of the two is about to get newer metadata.
func (f *feed) serve(r *response, lazy bool) {
	f.current = false
	if f.source == nil || f.loading {
		return
	}
	v, at := f.source.publisher.FetchView(), &f.at
	if !v.Leading || v.Err != nil || v.Epoch != at.LeaderEpoch {
		return
	}
	if f.served >= at.Token {
		f.serveAhead(r, v)
		return
	}
	if f.loaded != nil && f.loaded.Token != at.Token {
		f.loaded = nil
	}
	res := f.result(at.Token, v)
	f.sent = at.End
	res.Code, res.Epoch, res.Offset = Compare(v.Log, at.LastEpoch, at.End, v.Rewritten)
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
	case at.Flushed < v.FlushAwaited && !at.Sync: // with Sync, it reports again after a flush
	case at.HighWatermark >= v.HighWatermark && at.CleanedByAll == v.CleanedByAll:
		f.noteSent(v)
		return
	case !lazy && !at.Readers:
		f.session.lazy.push(f)
		f.noteSent(v)
		return
	case at.CleanedByAll == v.CleanedByAll:
		f.addWatermark(r, v)
		return
	}
	f.add(r, v, res)
}

// noteSent follows a look at v that has left nothing urgent to send, other than records beyond f.sent.
// While a commit awaits the follower's flush, each position must be served, since it may need a reminder.
func (f *feed) noteSent(v View) { f.current = f.sent >= v.End && f.at.Flushed >= v.FlushAwaited }

// addWatermark sends the high watermark alone, and counts it as reported. If the response is lost, so is the session.
func (f *feed) addWatermark(r *response, v View) {
	r.Watermarks = append(r.Watermarks, peer.ReplicaWatermark{ID: f.at.ID, Token: f.at.Token, HighWatermark: v.HighWatermark})
	f.source.mu.Lock()
	f.watermark, f.at.HighWatermark = v.HighWatermark, v.HighWatermark
	f.source.mu.Unlock()
	f.noteSent(v)
}

// serveAhead continues the last result before the follower has asked, if the batches
// are in memory. The catch-up lane tries once to load them. Every other case waits for the follower's position.
func (f *feed) serveAhead(r *response, v View) {
	if f.served-f.at.Token >= f.session.ahead || f.sent < max(v.Start, 1) || f.sent >= v.End {
		return
	}
	res := f.result(f.served+1, v)
	res.Offset = f.sent
	switch found, ok := f.locate(v, min(r.maxBytes-r.bytes, maxAheadBytes)); {
	case ok && f.fit(r, v, &res, found):
		f.add(r, v, res)
	case !ok && f.session.lane != LaneSync && f.prefetched != f.sent:
		f.prefetched = f.sent
		f.prefetch(v, f.sent, min(r.maxBytes, maxAheadBytes))
	}
}

func (f *feed) result(token uint64, v View) peer.ReplicaResult {
	return peer.ReplicaResult{ID: f.at.ID, Token: token, Start: v.Start, HighWatermark: v.HighWatermark, CleanedByAll: v.CleanedByAll, DeferFrom: v.DeferFrom}
}

func (f *feed) add(r *response, v View, res peer.ReplicaResult) {
	f.served, f.loaded = res.Token, nil
	if res.Code == wire.CodeOK {
		f.noteSent(v)
	} else {
		f.sent = 0
	}
	r.Results = append(r.Results, res)
	r.bytes += int(res.Bytes) + len(res.State)
}

// attach adds the batches at the follower's log end to r. It returns false if
// they must be read from disk first, or wait for the next response.
func (f *feed) attach(r *response, v View, res *peer.ReplicaResult) bool {
	limit := min(r.maxBytes, maxFeedBytes)
	found, ok := f.locate(v, min(limit, r.maxBytes-r.bytes))
	if !ok {
		f.load(v, *res, limit)
	}
	return ok && f.fit(r, v, res, found)
}

// fit adds found to r and res, or queues the feed for the next response if r is too full.
func (f *feed) fit(r *response, v View, res *peer.ReplicaResult, found storage.Range) bool {
	if r.bytes > 0 && r.bytes+int(found.Len) > r.maxBytes {
		found.Done()
		f.session.urgent.push(f)
		r.maxBytes = r.bytes
		return false
	}
	res.Bytes, f.sent = uint32(found.Len), found.Next
	r.ranges = append(r.ranges, found)
	switch s := f.session; {
	case found.Next >= v.End:
	case s.ahead > 0:
		s.urgent.push(f)
	case s.lane != LaneSync && len(s.feeds) <= maxPrefetchFeeds:
		f.prefetch(v, found.Next, min(r.maxBytes, maxFeedBytes))
	}
	return true
}

// locate returns batches from f.sent on that can be sent without waiting for the disk.
// The follower checks their CRCs, so the tail of the log goes out unexamined.
func (f *feed) locate(v View, maxBytes int) (storage.Range, bool) {
	from, find, bound := max(f.sent, v.Start), v.Log.FindCached, v.End
	if f.loaded != nil {
		find, bound = v.Log.Find, f.loaded.Offset
	}
	found, err := find(from, bound, maxBytes)
	if err != nil || found.Len == 0 {
		return found, false
	}
	tail := f.session.lane == LaneSync && found.Next == v.End
	verified := tail || found.Sound() // Sound also holds off drop-behind until Done
	if found.First > f.sent || f.loaded == nil && (f.at.Verify || !verified) {
		found.Done()
		return found, false
	}
	return found, true
}
