package fetch

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A View is the part of a published repl.View that followers are served from.
type View struct {
	Log                       *storage.View
	Start, HighWatermark, End wire.Offset
	CleanedByAll              wire.Offset
	DeferFrom                 wire.Offset // see peer.ReplicaResult
	FlushAwaited              wire.Offset // a commit waits for the followers to flush up to here
	Epoch                     wire.Epoch  // the leader epoch
	Leading                   bool
	Err                       error // why the partition is offline, or nil
	Rewritten                 bool  // an election or a failback has given up committed records
}

// A Publisher shows a partition to other goroutines.
type Publisher interface {
	// FetchView returns the newest view.
	FetchView() View
	// ReportDamage reports the damage that reads have found since the last call.
	ReportDamage()
}

// A Loop is a partition's event loop.
type Loop interface {
	// Poll makes the loop run, on the calling goroutine if it is idle.
	Poll()
	// Iterate is like Poll, but sends nothing until the caller's AfterIteration. round is the time of the request.
	Iterate(round mem.Now)
	AfterIteration()
}

// A Miss is a position for which a worker found no batches to send.
type Miss struct {
	Code  wire.Code   // OUT_OF_RANGE, CORRUPT or STORAGE_ERROR
	End   wire.Offset // the follower's log end
	Epoch wire.Epoch  // the leader epoch of the view that was read
}

// A Leader decides what cannot be decided from a View.
type Leader interface {
	// Report offers a follower's new position outside the event loop. If it is not taken, the loop
	// must read it from the Source. commits says that the loop has records to commit.
	Report(node wire.NodeID, brokerEpoch int64, at *peer.ReplicaPosition, now time.Duration) (taken, commits bool)

	// Resolve may replace res, a STORAGE_ERROR, by an instruction to restart the
	// log or to skip records. Then it calls done, outside the event loop.
	Resolve(m Miss, res *peer.ReplicaResult, done func())
}

// A Source is one partition as the sessions see it. It carries the followers'
// positions to the event loop, and the loop's changes to the sessions. It is safe
// for concurrent use.
type Source struct {
	publisher Publisher
	loop      Loop
	leader    Leader
	guard     *sched.Guard
	readers   *sched.Pool // of the partition's directory

	changed atomic.Bool             // see Changed
	mu      sync.Mutex              // guards each feed's position, and stores to feeds
	feeds   atomic.Pointer[[]*feed] // one per session; copied on write
}

// Init prepares src, which has no followers yet.
func (src *Source) Init(p Publisher, loop Loop, leader Leader, guard *sched.Guard, readers *sched.Pool) {
	*src = Source{publisher: p, loop: loop, leader: leader, guard: guard, readers: readers}
}

// MarkChanged makes the next TakeChanged return true.
func (src *Source) MarkChanged() { src.changed.Store(true) }

// Changed reports whether there may be positions that Leader.Report has not taken.
func (src *Source) Changed() bool { return src.changed.Load() }

// TakeChanged is Changed, and then makes that false.
func (src *Source) TakeChanged() bool { return src.changed.Swap(false) }

// Position returns a follower's latest position. It has two while it changes sessions.
func (src *Source) Position(node wire.NodeID) (brokerEpoch int64, at peer.ReplicaPosition, ok bool) {
	src.mu.Lock()
	defer src.mu.Unlock()
	for _, f := range src.all() {
		s := f.session
		if s.node == node && f.at.Token != 0 && (!ok || cmp.Or(cmp.Compare(s.brokerEpoch, brokerEpoch), cmp.Compare(f.at.Token, at.Token)) >= 0) {
			brokerEpoch, at, ok = s.brokerEpoch, f.at, true
		}
	}
	return brokerEpoch, at, ok
}

// Fetched reports whether any session has a position in the partition.
func (src *Source) Fetched() bool { return len(src.all()) > 0 }

// Announce queues the feeds for what changed between two published views.
func (src *Source) Announce(old, v View) {
	for _, f := range src.all() {
		switch {
		case v.End != old.End || v.Start != old.Start || v.Epoch != old.Epoch || v.Leading != old.Leading,
			v.HighWatermark != old.HighWatermark && f.readers.Load(), v.FlushAwaited != old.FlushAwaited, forgot(old.Log, v.Log):
			f.session.urgent.push(f)
		case v.HighWatermark != old.HighWatermark || v.CleanedByAll != old.CleanedByAll:
			f.session.lazy.push(f)
		}
	}
}

// forgot reports whether a log has dropped its oldest segment or epoch. That happens
// some time after its start has moved, and can change what Compare says of a follower
// that is waiting.
func forgot(old, log *storage.View) bool {
	if old == log {
		return false
	}
	_, was := old.EpochEnd(wire.NoEpoch)
	_, is := log.EpochEnd(wire.NoEpoch)
	return was != is || old.FirstBase() != log.FirstBase()
}

// Respond sends the responses that Announce made due. It is called outside event loops.
func (src *Source) Respond() {
	for _, f := range src.all() {
		f.session.respond()
	}
}

func (src *Source) all() []*feed {
	if l := src.feeds.Load(); l != nil {
		return *l
	}
	return nil
}

// set adds or removes f.
func (src *Source) set(f *feed, present bool) {
	src.mu.Lock()
	defer src.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(src.all()), func(g *feed) bool { return g == f })
	if present {
		list = append(list, f)
	}
	src.feeds.Store(&list)
	src.MarkChanged()
}
