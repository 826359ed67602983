package audit

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

// The logs and copies of a batch are all prefixes of the same bytes, and a commit of any ends the
// batch. So whoever commits a batch of an ended process first collects the longest.

// maxRepairWait bounds how long a restarted broker waits for absent ones. Its own logs lack
// acknowledged events only if the disk was rolled back or damaged, and its new events wait behind them.
const maxRepairWait = 2 * time.Second

// FindCopy serves another broker's request.
func (t *Trail) FindCopy(req *brokerapi.FindAuditRequest, reply func(wire.Message, error)) {
	id, first, size := copyID{req.Origin, batchID{req.Stream, req.Number}}, req.First, max(req.Size, 0)
	if id.origin == t.Node {
		reply(&brokerapi.FindAuditResponse{Wait: t.willCommit(id.batchID)}, nil)
		return
	}
	s := &t.copies
	s.serve(reply, func() (wire.Message, error) {
		earliest, _ := s.search(copyID{id.origin, batchID{id.stream, first}})
		i, ok := s.search(id)
		resp := &brokerapi.FindAuditResponse{Wait: earliest < i}
		if !ok {
			return resp, nil
		}
		file, err := readFile(t.FS, t.fileOfCopy(id))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		intact, _ := scanFile(t.seedOf(id.batchID), file)
		resp.Rest = file[min(size, intact):intact]
		return resp, nil
	})
}

// writtenBy reports whether the stream belongs to that process.
func (id batchID) writtenBy(incarnation wire.UUID) bool {
	return strings.Contains(id.stream, incarnation.String())
}

// willCommit reports whether this broker has that batch of its own, or an earlier one of the stream.
func (t *Trail) willCommit(id batchID) bool {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	return id.writtenBy(t.Incarnation) || slices.ContainsFunc(r.spool.queue, func(s *sealed) bool {
		return s.id.stream == id.stream && s.id.number <= id.number
	})
}

// collect asks all other brokers for a batch, and calls done with file as their copies extend or
// repair it. An error says that one did not respond or must commit first. A timeout of 0 is none.
func (t *Trail) collect(id copyID, file []byte, timeout time.Duration, done func([]byte, error)) {
	image := t.Image()
	others := otherBrokers(image, t.Node)
	size, _ := scanFile(t.seedOf(id.batchID), file)
	var mu sync.Mutex
	var rest []byte
	var failure error
	finish := sync.OnceFunc(func() {
		mu.Lock()
		best, err := slices.Concat(file[:size], rest), failure
		mu.Unlock()
		done(append(best, file[min(len(best), len(file)):]...), err)
	})
	if timeout > 0 {
		t.Work.Wheel().At(t.Now().Mono+timeout, finish)
	}
	answered := work.Countdown(len(others)+1, finish)
	for _, b := range others {
		req := &brokerapi.FindAuditRequest{Origin: id.origin, Stream: id.stream, First: positionOf(image, id).number, Number: id.number, Size: size}
		resp := new(brokerapi.FindAuditResponse)
		t.Peers.Call(b.Node, peer.Service, req, resp, func(err error) {
			mu.Lock()
			if err == nil && len(resp.Rest) > len(rest) {
				rest = resp.Rest
			}
			if err != nil {
				failure = fmt.Errorf("node %d may have more of them: %w", b.Node, err)
			} else if resp.Wait {
				failure = cmp.Or(failure, fmt.Errorf("node %d must commit its own first", b.Node))
			}
			mu.Unlock()
			answered()
		})
	}
	answered()
}

// repair sets s.repaired for a recovered batch with that file, and then resumes the commits.
func (t *Trail) repair(s *sealed, file []byte) {
	f := &t.recorder.flusher
	t.beginCommit()
	t.Barrier(func(err error) {
		if err != nil {
			t.committed(err)
			return
		}
		f.repairUntil = cmp.Or(f.repairUntil, t.Now().Mono+maxRepairWait)
		t.collect(copyID{t.Node, s.id}, file, maxRepairWait, func(best []byte, err error) {
			if err == nil || t.Now().Mono >= f.repairUntil {
				s.repaired = &best
				err = nil
			}
			t.committed(err)
		})
	})
}

// A takeover is the state of the attempts to commit a copy.
type takeover struct {
	begun    bool
	since    time.Duration
	retryAt  time.Duration
	inFlight bool
	result   atomic.Pointer[error] // of the attempt in flight, once it has ended
	err      error                 // of the last attempt
}

// takeOver commits c, the first copy of its stream, if its broker has returned without the batch
// or has left the cluster. One that is merely away has the most complete log. If that is
// overdue, it returns the reason.
func (t *Trail) takeOver(image *coord.Image, c *storedCopy) (stuck string) {
	if b := image.Broker(c.origin); b != nil && (b.Fenced || c.writtenBy(b.Incarnation)) {
		c.begun = false
		return ""
	}
	now := t.Now().Mono
	if !c.begun {
		c.begun, c.since = true, now
	}
	if result := c.result.Swap(nil); result != nil {
		c.inFlight, c.err = false, *result
	}
	if !c.inFlight && (c.err == nil || now >= c.retryAt) {
		c.inFlight, c.retryAt = true, now+probeInterval
		t.commitCopy(c.copyID, func(err error) {
			c.result.Store(&err)
			t.copies.task.Wake()
		})
	}
	t.copies.task.WakeOnTick(probeInterval)
	if c.err == nil || now-c.since <= overdueAfter {
		return ""
	}
	return fmt.Sprintf("node %d cannot commit its copies of the audit events of node %d: %v", t.Node, c.origin, c.err)
}

// commitCopy commits the next lines of a copy. It waits for every broker, since any may have a longer one.
func (t *Trail) commitCopy(id copyID, done func(error)) {
	then := func(err error, next func()) {
		refuse := func() { done(cmp.Or(err, error(errCopiesFull))) }
		if err != nil || !t.copies.queue.Submit(next, refuse) {
			refuse()
		}
	}
	collect := func() {
		file, err := readFile(t.FS, t.fileOfCopy(id))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			done(err)
			return
		}
		t.collect(id, file, 0, func(best []byte, err error) {
			then(err, func() {
				if at := positionOf(t.Image(), id); at.passed(id.number, true) {
					done(nil)
				} else {
					t.submitLines(at, id.number, t.decode(id, best, len(best) == 0), done)
				}
			})
		})
	}
	// With old metadata, a broker that has just joined would seem to have left.
	t.Barrier(func(err error) { then(err, collect) })
}
