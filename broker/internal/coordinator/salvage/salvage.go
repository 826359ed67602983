package salvage

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	maxSegments    = 64        // per request; each holds descriptors until the swap
	maxCopyBytes   = 256 << 20 // from other replicas, per request
	sealPoll       = 100 * time.Millisecond
	sealTimeout    = 30 * time.Second
	confirmTimeout = 5 * time.Second
)

var errBusy = &wire.Error{Code: wire.CodeBusy, Message: "this broker is already skipping damage", RetryAfter: time.Second}

// A Salvager works on one log at a time. It is safe for concurrent use.
type Salvager struct {
	Queue  *work.Queue // one worker, which may wait for the disk
	Wheel  *mem.Wheel
	Now    func() mem.Now
	Submit func(coord.Command, func(coord.Result, error))
	// Skipped is told of each range once it is gone.
	Skipped func(*repl.Partition, storage.CorruptRange)

	busy atomic.Bool
}

// A job is one request. Its steps follow each other on the queue, in the order in
// which they appear below.
type job struct {
	*Salvager
	p      *repl.Partition
	state  *coord.Partition
	dryRun bool
	done   func([]storage.CorruptRange, error)

	sealBy   time.Duration
	segments []segment
	lost     []storage.CorruptRange // of all segments

	copies    []wire.Batch // of damaged batches, from other replicas; ascending
	copyBytes int
	merged    bool // the segments were written again, with the copies
}

// A segment is a finished rewrite and the offsets that it lacks.
type segment struct {
	*storage.Repair
	lost []storage.CorruptRange
}

// Run salvages the log of p, which this broker leads in the given state, and
// passes done the offsets lost. A dry run stops before it gives them up.
func (s *Salvager) Run(p *repl.Partition, state *coord.Partition, dryRun bool, done func([]storage.CorruptRange, error)) {
	if !s.busy.CompareAndSwap(false, true) {
		done(nil, errBusy)
		return
	}
	j := &job{Salvager: s, p: p, state: state, dryRun: dryRun, done: done}
	j.then(j.scan)(nil)
}

// then returns a callback that ends the job with an error, or else runs step.
func (j *job) then(step func() error) func(error) {
	return func(err error) {
		run := func() {
			if err == nil {
				err = step()
			}
			if err != nil {
				j.end(err)
			}
		}
		if !j.Queue.Submit(run, func() { j.end(wire.CodeInternal) }) {
			j.end(wire.CodeShuttingDown)
		}
	}
}

// scan finds all damage, of which a failed load has met only the first.
func (j *job) scan() error {
	v := j.p.View()
	if v.Err != nil {
		return v.Err
	}
	for from, scanner := v.Start, v.Log.Scan(v.Start, v.End); ; {
		_, err := scanner.Next()
		if bad, ok := errors.AsType[*storage.CorruptRange](err); ok {
			from = max(bad.To, from+1)
			scanner = v.Log.Scan(from, v.End)
		} else if err == io.EOF {
			j.sealBy = j.Now().Mono + sealTimeout
			return j.seal()
		} else if err != nil {
			return err
		}
	}
}

// seal waits until the damage lies below the recovery point, as a swap requires.
func (j *job) seal() error {
	damage := health.Damage(j.p.View())
	if len(damage) == 0 {
		return j.succeed()
	}
	end := damage[len(damage)-1].To
	var sealed *storage.View
	j.p.Maintain(func(l *storage.Log, _ mem.Now) error {
		if end > l.View().ActiveBase() {
			return l.Roll()
		}
		if end <= l.CheckpointedBase() && l.EpochsCheckpointed() {
			sealed = l.View()
		}
		return nil
	}, j.then(func() error {
		switch {
		case sealed != nil:
			return j.rewrite(sealed, damage)
		case j.Now().Mono > j.sealBy:
			return wire.Errorf(wire.CodeTimeout, "the damaged segment was not checkpointed within %v", sealTimeout)
		}
		j.Wheel.At(j.Now().Mono+sealPoll, func() { j.then(j.seal)(nil) })
		return nil
	}))
	return nil
}

func (j *job) rewrite(v *storage.View, damage []storage.CorruptRange) error {
	var next wire.Offset
	for _, d := range damage {
		for next = max(next, d.From); next < d.To && len(j.segments) < maxSegments; {
			r, err := v.Repair(next)
			if err != nil {
				return err
			}
			lost, err := r.Salvage(j.copies)
			j.segments, j.lost = append(j.segments, segment{r, lost}), append(j.lost, lost...)
			if err == nil {
				err = r.Finish()
			}
			if err != nil {
				return err
			}
			_, next = r.Span()
		}
	}
	return j.confirm(slices.Clone(j.lost))
}

// confirm collects what other replicas have of the ranges, and makes sure that all
// of them lack the rest.
func (j *job) confirm(ranges []storage.CorruptRange) error {
	if len(ranges) == 0 {
		return j.merge()
	}
	var once sync.Once
	asked, resume := ranges[0], j.then(func() error { return j.confirm(ranges) })
	refusal := wire.Errorf(wire.CodeConflict, "another replica may have offsets %d to %d; start all of the nodes %v and wait for the repair", asked.From, asked.To-1, j.state.Replicas)
	cancel := j.Wheel.At(j.Now().Mono+confirmTimeout, func() { once.Do(func() { resume(refusal) }) })
	j.p.AskReplicas(asked, j.state.Replicas, true, func(found []byte, lost storage.CorruptRange) {
		cancel()
		once.Do(func() {
			next := max(lost.To, j.keep(found))
			if next <= asked.From {
				resume(refusal)
				return
			}
			if ranges[0].From = next; next >= asked.To {
				ranges = ranges[1:]
			}
			resume(nil)
		})
	})
	return nil
}

// keep adds batches to the copies, and returns the offset after the last that it took.
// After the merge it takes none: a batch that is found again did not fit the log.
func (j *job) keep(found []byte) (next wire.Offset) {
	for b, err := range wire.Batches(found) {
		if err != nil || j.merged || j.copyBytes > maxCopyBytes || b.Verify() != nil {
			break
		}
		j.copies, j.copyBytes, next = append(j.copies, b), j.copyBytes+len(b), b.NextOffset()
	}
	return next
}

// merge writes the segments again if other replicas had copies. Peer repair cannot
// fetch those, since it replaces only whole segments.
func (j *job) merge() error {
	if j.merged || len(j.copies) == 0 {
		return j.declare()
	}
	for _, s := range j.segments {
		s.Close()
	}
	j.segments, j.lost, j.merged, j.sealBy = nil, nil, true, j.Now().Mono+sealTimeout
	return j.seal()
}

func (j *job) declare() error {
	switch {
	case j.dryRun:
		return j.succeed()
	case len(j.lost) == 0: // every batch could be read after all
		return j.swap()
	}
	j.Submit(coord.DeclareLoss{ID: j.p.ID(), Epoch: j.state.LeaderEpoch, Offset: j.lost[0].From}, func(_ coord.Result, err error) { j.then(j.swap)(err) })
	return nil
}

func (j *job) swap() error {
	j.p.Maintain(func(l *storage.Log, _ mem.Now) error {
		for _, s := range j.segments {
			if err := l.Swap(s.Rewrite); err != nil {
				return err
			}
			for _, lost := range s.lost {
				j.Skipped(j.p, lost)
			}
		}
		return nil
	}, j.then(j.succeed))
	return nil
}

func (j *job) succeed() error {
	j.end(nil)
	return nil
}

func (j *job) end(err error) {
	for _, s := range j.segments {
		s.Close()
	}
	if errors.Is(err, storage.ErrStale) {
		err = wire.Errorf(wire.CodeBusy, "%v", err)
	}
	j.busy.Store(false)
	j.done(j.lost, err)
}
