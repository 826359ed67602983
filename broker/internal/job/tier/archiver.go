package tier

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// An archiver does a leader's tiering for one partition in one epoch. Each run of
// its task takes the next step. Its plain fields belong to the task or, while
// committing is set, to the commit.
type archiver struct {
	*Tier
	id       wire.PartitionID
	epoch    wire.Epoch
	restores int64 // see coord.Image.Imported
	task     *work.Task
	p        *repl.Partition
	began    time.Duration

	checked      bool   // the store is known not to be ahead of the metadata
	head         head   // the last one written
	headKey      string // its key
	expiredAlone bool   // the last manifest only dropped objects
	unflushed    heldCommit
	sweeping     sweepState
	purging      purgeState
	erasing      *erasurePass // nil if no erasure awaits the store
	indexing     indexState
	backoff      time.Duration
	notBefore    time.Duration // after a failure
	retaining    bool          // the last step has found a roll or an eviction due
	resting      bool          // the last step has arranged for the next
	described    *coord.Topic  // whose settings the head has

	awaitsTurn, hasTurn bool // in the scanLine

	lost                             atomic.Pointer[storage.CorruptRange] // the last local damage that no replica could supply
	failure                          atomic.Pointer[error]                // the latest; valid while failing
	maintaining, failing, committing atomic.Bool
	remoteBytes, pendingBytes        atomic.Int64

	failedCommits int // in a row
}

// An edit changes a pointer for a commit.
type edit = func(*pointer) error

var (
	errOvertaken = errors.New("an earlier commit of unknown outcome has succeeded")
	errPanic     = errors.New("tiering panicked")
)

func newArchiver(t *Tier, id wire.PartitionID, epoch wire.Epoch, restores int64) *archiver {
	a := &archiver{Tier: t, id: id, epoch: epoch, restores: restores, began: t.Now().Mono, sweeping: sweepState{due: true, full: true}}
	a.task = t.uploads.NewTask(a.run)
	a.task.Wake()
	return a
}

func (a *archiver) run() {
	if a.committing.Load() {
		return
	}
	a.hasTurn = a.awaitsTurn && a.scans.isFirst(a)
	if a.hasTurn {
		a.awaitsTurn = false
		defer a.scans.advance()
	}
	if !a.leads(a.Image()) {
		a.stop()
		a.sweepAfterEpoch()
		return
	}
	if a.Now().Mono < a.notBefore {
		a.task.WakeAt(a.notBefore)
		return
	}
	var next edit
	err := errPanic
	a.resting = false
	a.Work.Guard("tiering", func() { next, err = a.step() })
	if next == nil || err != nil {
		a.pause(err)
		return
	}
	a.committing.Store(true)
	a.update(a.p, a.epoch, next, func(err error) {
		if err != nil {
			a.failedCommits++
			a.pause(err)
		} else {
			a.failedCommits = 0
		}
		a.committing.Store(false)
		a.task.Wake()
	})
}

func (a *archiver) leads(image *coord.Image) bool {
	if _, restores := image.Imported(a.id.Topic); restores != a.restores {
		return false
	}
	p := image.Partition(a.id)
	return a.ctx.Err() == nil && p != nil && a.inEpoch(p.Leader != wire.NoNode, p.LeaderEpoch)
}

func (a *archiver) inEpoch(led bool, epoch wire.Epoch) bool {
	return led && epoch == a.epoch || mem.Mutant("upload by a deposed leader")
}

func (a *archiver) stop() {
	a.mu.Lock()
	if a.archivers[a.id] == a {
		delete(a.archivers, a.id)
	}
	a.mu.Unlock()
	// An upload may have ended after the controller purged the deleted topic.
	if a.checked && a.Image().Partition(a.id) == nil {
		err := a.purge(a.head.topic, a.id, a.restores, new(purgeAttempt))
		if err != nil && !errors.Is(err, objstore.ErrRetained) { // the controller reports that
			a.fail(a.id, err)
		}
	}
}

// quietCommits is how many commits in a row may fail before that is reported. Each restart
// of the controller fails a few, and needs no operator.
const quietCommits = 8

// pause schedules the next run, after a longer time the more often err is set.
func (a *archiver) pause(err error) {
	wait := pollEvery
	if err == nil && a.failedCommits == 0 {
		a.backoff = pollEvery
	}
	if err != nil {
		a.backoff = task.Backoff(a.backoff, 2*pollEvery, maxBackoff)
		wait = a.backoff
		a.notBefore = a.Now().Mono + wait
		a.sweeping.due, a.sweeping.full = true, true
		quiet := a.committing.Load() && a.failedCommits <= quietCommits
		if a.leads(a.Image()) && !quiet && err != errOvertaken && !errors.Is(err, wire.CodeFencedEpoch) && !errors.Is(err, wire.CodeOutOfRange) {
			a.failure.Store(&err)
			a.failing.Store(true)
			a.fail(a.id, err)
			a.reportErasureTrouble(err)
		}
	}
	if !a.resting {
		a.task.WakeAt(a.Now().Mono + wait)
	}
}

func (a *archiver) recovered() {
	if a.backoff = pollEvery; a.failing.Swap(false) {
		a.Report(a.id, nil)
	}
}

// step does the store's part of the next step and returns what to commit, if anything.
func (a *archiver) step() (edit, error) {
	if a.p = a.Replica(a.id); a.p == nil {
		return nil, nil
	}
	if a.p.AwaitsArchive(a.epoch) {
		return a.continueFromStore()
	}
	v, image, now := a.p.View(), a.Image(), a.Now()
	if !a.leads(image) || v.Err != nil || !a.inEpoch(v.Leading, v.Epoch) {
		return nil, nil
	}
	topic := image.TopicByID(a.id.Topic)
	ptr, version := lookup(image, a.id)
	a.remoteBytes.Store(ptr.manifest.bytes)
	a.pendingBytes.Store(v.Log.SealedBytes(ptr.next(), v.End))
	switch {
	case a.Store == nil:
		return nil, ErrNoStore
	case version == coord.Absent: // without a pointer, nothing would purge the objects of a deleted topic
		return func(*pointer) error { return nil }, nil
	case !a.checked:
		if next, err := a.checkHead(ptr); !a.checked {
			return next, err
		}
	}
	err := a.writeHead(image, topic, ptr)
	a.retainLocally(v, &topic.Config, ptr, now)
	if err != nil {
		return nil, err
	}
	if !a.sweepWaits(ptr, now) {
		a.sweep(ptr, a.epoch, now)
	}
	if a.unflushed.edit != nil {
		return a.unflushed.release(v), nil
	}
	if next := a.erase(image, ptr, now); next != nil {
		return next, nil
	}
	if next := a.purgeTrimmed(v, ptr, now); next != nil {
		return next, nil
	}
	a.indexing.configure(&topic.Config)
	next, err := a.nextManifest(v, ptr, a.retention(v, topic, ptr, now), topic.Config.Storage())
	if bad, ok := errors.AsType[*storage.CorruptRange](err); ok {
		damage := storage.CorruptRange{From: max(bad.From, ptr.next(), v.Start), To: bad.To}
		a.p.AskReplicas(damage, image.Partition(a.id).Replicas, false, func(found []byte, lost storage.CorruptRange) {
			if found == nil {
				a.lost.Store(&lost)
			}
		})
	}
	if next == nil && err == nil {
		a.indexObjects(ptr, now)
		a.maybeRest(v, &topic.Config, ptr, now)
	}
	if err == nil && next == nil && a.unflushed.edit == nil {
		a.failedCommits = 0 // nothing is left to commit
	}
	if err == nil && !a.sweeping.failed && a.failedCommits == 0 {
		a.recovered()
	}
	return next, err
}

// retainLocally rolls the active segment when it is too old to stay local, and
// trims the segments that the store has taken over.
func (a *archiver) retainLocally(v *repl.View, c *coord.TopicConfig, ptr pointer, now mem.Now) {
	rolls := v.Log.ActiveOlder(c.LocalRetentionAge, now) || v.Log.ActiveOlder(c.RetentionAge, now)
	if rolls {
		if a.maintaining.CompareAndSwap(false, true) {
			a.p.Maintain(func(l *storage.Log, _ mem.Now) error { return l.Roll() }, func(error) { a.maintaining.Store(false) })
		}
	}
	safe := a.head.end
	if mem.Mutant("local delete before commit") {
		safe = v.Stable
	}
	before := max(ptr.start, v.Log.Expired(now, safe, c.LocalRetentionBytes, c.LocalRetentionAge))
	a.retaining = rolls || before > v.Start
	if before > v.Start && a.maintaining.CompareAndSwap(false, true) {
		a.p.Evict(a.epoch, before, func() { a.maintaining.Store(false) })
	}
}
