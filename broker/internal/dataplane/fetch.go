package dataplane

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A Form says how a fetch delivers its batches.
type Form uint8

// The forms.
const (
	Files Form = iota // stored batches, from TakeFiles
	Bytes             // a private copy of the stored batches, in each result's Data
	Plain             // decompressed batches, from TakeFiles
)

const (
	maxFetchBytes = 64 << 20
	maxFetchWait  = time.Minute
)

// A Fetch is a request for batches. It belongs to the plane until Done is
// called. The caller must then call Release, and may reuse it.
type Fetch struct {
	Caller           *admission.Caller
	Positions        []wire.FetchPartition
	MinBytes         int64
	MaxBytes         int64 // the first batch is returned whole, whatever its size
	MaxWait          time.Duration
	ReadCommitted    bool
	ListAborted      bool // results name their aborted transactions also without ReadCommitted
	Form             Form
	NativeCodecsOnly bool            // the client reads neither Kafka's codecs nor empty batches; Form may then turn Plain
	Cancelled        <-chan struct{} // closed if the client has gone; may be nil

	// CopyBelow lets the Files form put a partition's batches into its result's Data, in place of
	// a range, if they have fewer bytes and are in memory. The copy is private.
	CopyBelow int64

	// Filter, if set, and Stops are as in wire.FetchRequest. They exclude the form Bytes.
	Filter *wire.Filter
	Stops  []wire.Offset

	Rack      string     // the reader's; if empty, only leaders serve it
	Referrals *Referrals // of the connection; if nil, a leader serves whatever Rack says
	// Taken says that the delay coordinator has stored everything below the positions.
	Taken bool

	Timed   bool   // the request is sampled for latency metrics
	Resumed func() // if set, called after each wait for records
	// Woken, if set, is called when a wait for records ends, and must not block. The listener
	// then calls Resume, which saves one with a goroutine per request the detour through a worker.
	Woken func()
	// Inline, if set, is offered responses too small for sendfile to pay off.
	// It calls Fill and returns that result. If true, it replaces Done.
	Inline func(bytes int) bool
	// Done receives nil if Results is valid.
	Done func(error)

	Results    []wire.FetchResult // one per position
	RetryAfter time.Duration      // the longest wait that a refused partition asks for

	plane        *Plane
	uses         atomic.Uint64 // counts the requests
	began        time.Duration
	deadline     time.Duration
	resumed      time.Duration // arrival, or the end of the last wait for records
	finished     bool
	allowed      blocking                 // what the current goroutine may wait for
	worker       *work.Queue              // that it belongs to; nil in Read
	loaded       map[*repl.Partition]bool // whose positions a worker has read since the last wait
	verifyPasses int
	session      *Session // appends to Positions,
	maxPositions int      // up to this length
	located
	delay
	files  []wire.FileRange
	copied buffer
}

// blocking ranks what a step may have to wait for.
type blocking uint8

const (
	nonBlocking blocking = iota
	onDisk
)

// Fetch reads from the positions of f, waiting up to MaxWait for MinBytes.
func (d *Plane) Fetch(f *Fetch) {
	f.plane, f.finished, f.allowed = d, false, nonBlocking
	f.uses.Add(1)
	f.state.Store(awake) // a wake-up of its last use would cost a pass
	f.began = d.Now().Mono
	f.deadline = f.began + min(f.MaxWait, maxFetchWait)
	if !d.Work.Guard("a fetch", f.serve) {
		f.abort()
	}
}

// serve locates batches, then delivers them or waits for more.
func (f *Fetch) serve() {
	now := f.plane.Now()
	if f.allowed == nonBlocking {
		f.resumed, f.loaded = now.Mono, nil
	}
	mayWait := len(f.Positions) > 0
	if f.session != nil {
		mayWait = f.session.collect(f, now.Mono)
	}
	f.locate(now)
	if f.Taken {
		f.trimTaken()
	}
	switch {
	case f.needs != nil:
		f.continueOn(f.needs.io, onDisk, f.serve)
	case f.session == nil && f.overQuota():
		f.finish(f.lastErr) // unlike a result's code, the error names the quota
	case f.Filter != nil && len(f.spans) > 0:
		turn := f.plane.searchTurn.Add(1) + uint64(now.Mono/time.Microsecond) // with the count alone, readers in lockstep would keep their disks
		f.continueOn(f.diskOf(&f.spans[turn%uint64(len(f.spans))]).searches, onDisk, f.search)
	case len(f.pending) > 0 && f.total == 0 && mayWait && !f.urgent && now.Mono < f.began+minRemoteWait && !f.cancelled():
		f.wait(now)
	case f.urgent || f.total >= f.MinBytes || f.deadline <= now.Mono || !mayWait || f.cancelled():
		f.deliver()
	default:
		f.wait(now)
	}
}

// continueOn moves the fetch to a worker.
func (f *Fetch) continueOn(q *work.Queue, allowed blocking, step func()) {
	f.allowed, f.worker = allowed, q
	if !q.Submit(step, f.abort) {
		f.refuse(errBusy)
	}
}

// mayWaitFor reports whether the current goroutine may read from d. A worker reads
// only its own disk, or a slow disk would occupy the workers of the others.
func (f *Fetch) mayWaitFor(d *disk) bool {
	return f.allowed == onDisk && (f.worker == nil || f.worker == d.io)
}

// overQuota reports whether a quota refused every partition.
func (f *Fetch) overQuota() bool {
	return f.lastErr != nil && !slices.ContainsFunc(f.Results, func(r wire.FetchResult) bool { return r.Code != wire.CodeQuota })
}

// QuotaMessage describes the quota that is behind the last failed result, if one is.
func (f *Fetch) QuotaMessage() string {
	if refusal, ok := errors.AsType[*wire.Error](f.lastErr); ok && refusal.Code == wire.CodeQuota {
		return refusal.Message
	}
	return ""
}

func (f *Fetch) cancelled() bool {
	select {
	case <-f.Cancelled:
		return true
	default:
		return false
	}
}

func (f *Fetch) refuse(err error) {
	f.plane.Admission.Refused(f.Caller, err)
	f.finish(err)
}

func (f *Fetch) finish(err error) {
	if err == nil {
		f.commit()
		f.dropSpans()
	} else {
		f.session.Close()
		f.session = nil
		f.Release()
	}
	f.finished = true
	f.Done(err)
}

// abort ends a fetch that panicked.
func (f *Fetch) abort() {
	if !f.finished {
		f.stopWaiting()
		f.finish(ErrPanic)
	}
}

// TakeFiles returns one range for each result with Bytes > 0 and no Data. The caller
// must call each range's Done. The slice is valid until Release.
func (f *Fetch) TakeFiles() []wire.FileRange {
	files := f.files
	f.files = files[:0]
	return files
}

// Release frees the results' Data and the files that were not taken.
func (f *Fetch) Release() {
	f.dropSpans()
	for i := range f.files {
		closeRange(&f.files[i])
	}
	f.files = f.files[:0]
	clear(f.files[:cap(f.files)])
	if f.CopyBelow > 0 { // or a Fetch that is kept would keep the buffer alive
		for i := range f.Results {
			f.Results[i].Data = nil
		}
	}
	f.copied.release()
}

func closeRange(r *wire.FileRange) {
	if done := r.Done; done != nil {
		r.Done = nil
		done()
	}
}
