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
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// The files of a batch are either complete or prefixes of its log, and a commit of any ends the
// batch. So whoever commits a batch of an ended process first collects a complete one, or the longest.

const (
	// A restarted broker waits repairWait for absent ones, or maxRepairWait if they may have all
	// the copies or its file is gone. Its own logs are complete unless the disk was rolled back
	// or damaged, and its new events wait behind them.
	repairWait, maxRepairWait = 2 * time.Second, overdueAfter
	// removalWait lets a broker that was removed while it ran finish its requests and stop.
	removalWait = time.Minute
)

// FindCopy serves another broker's request.
func (t *Trail) FindCopy(req *peer.FindAuditRequest, reply func(wire.Message, error)) {
	id, first, size := copyID{req.Origin, batchID{req.Stream, req.Number}}, req.First, req.Size
	if id.origin == t.Node {
		reply(&peer.FindAuditResponse{Wait: t.willCommit(id.batchID)}, nil)
		return
	}
	s := &t.copies
	s.run(s.queue, func(err error) { reply(nil, err) }, func() error {
		earliest, _ := s.search(copyID{id.origin, batchID{id.stream, first}})
		i, ok := s.search(id)
		resp := &peer.FindAuditResponse{Wait: earliest < i}
		if !ok || size < 0 {
			reply(resp, nil)
			return nil
		}
		s.serve(s.reads, reply, func() (wire.Message, error) {
			file, last, err := t.readCopy(id)
			if last == kindStop {
				resp.Rest, resp.Complete = file, true
			} else if last != kindLine { // damaged lines do not continue a log
				resp.Rest = file[min(size, int64(len(file))):]
			}
			return resp, err
		})
		return nil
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

// sources returns the other brokers that may have a batch of origin.
func (t *Trail) sources(image *coord.Image, origin wire.NodeID) []*coord.Broker {
	return slices.DeleteFunc(slices.Clone(image.Brokers()), func(b *coord.Broker) bool {
		return b.Node == t.Node || b.Lost() || b.Node != origin && !canHoldCopies(b)
	})
}

// A collection is the result of asking all sources for a batch.
type collection struct {
	file   []byte        // the asker's, extended or repaired by the best copy
	asked  int           // without witnesses and drained or demoted brokers, which seldom have a copy
	absent []wire.NodeID // did not respond
	wait   bool          // another broker must commit first
}

func (c collection) err() error {
	if len(c.absent) > 0 {
		return fmt.Errorf("node %d may have more of them, and does not respond", c.absent[0])
	}
	if c.wait {
		return errors.New("another broker must commit its own first")
	}
	return nil
}

// collect asks the sources for more of a batch than file has. A timeout of 0 leaves only that of the calls.
func (t *Trail) collect(id copyID, file []byte, timeout time.Duration, done func(collection)) {
	image := t.Image()
	size, last := scanFile(t.seedOf(id.batchID), file)
	req := peer.FindAuditRequest{Origin: id.origin, Stream: id.stream, First: positionOf(image, id).number, Number: id.number, Size: size}
	switch last {
	case kindLine:
		req.Size = 0
	case kindStop:
		req.Size = -1
	}
	sources := t.sources(image, id.origin)
	responses := make([]atomic.Pointer[peer.FindAuditResponse], len(sources))
	finish := sync.OnceFunc(func() {
		var c collection
		var rest []byte
		for i, b := range sources {
			if !b.Witness() && reluctanceOf(image, b) != avoided {
				c.asked++
			}
			resp := responses[i].Load()
			if resp == nil {
				c.absent = append(c.absent, b.Node)
				continue
			}
			c.wait = c.wait || resp.Wait
			if resp.Complete {
				c.file = resp.Rest
			} else if len(resp.Rest) > len(rest) {
				rest = resp.Rest
			}
		}
		if c.file == nil {
			damaged := file[min(int(size)+len(rest), len(file)):]
			if len(rest) > 0 && len(c.absent) == 0 && isLostPadding(damaged) {
				damaged = nil
			}
			c.file = slices.Concat(file[:size], rest, damaged)
		}
		done(c)
	})
	if timeout > 0 {
		t.Work.Wheel().At(t.Now().Mono+timeout, finish)
	}
	answered := work.Countdown(len(sources)+1, finish)
	for i, b := range sources {
		resp := new(peer.FindAuditResponse)
		t.Peers.Call(b.Node, peernet.Service, new(req), resp, func(err error) {
			if err == nil {
				responses[i].Store(resp)
			}
			answered()
		})
	}
	answered()
}

// repair tries to set s.repaired for a batch that lacks its end or its predecessor, and then resumes the commits.
func (t *Trail) repair(s *sealed, file []byte) {
	f, id := &t.recorder.flusher, copyID{t.Node, s.id}
	t.beginCommit()
	t.Barrier(func(err error) {
		if err != nil {
			t.committed(err)
			return
		}
		f.repairSince = cmp.Or(f.repairSince, t.Now().Mono)
		t.collect(id, file, repairWait, func(c collection) {
			limit := repairWait
			if len(file) == 0 || len(c.absent) >= min(wantedCopies, c.asked) {
				limit = maxRepairWait
			}
			if len(c.absent) == 0 {
				f.repairSince = 0
			} else if t.Now().Mono-f.repairSince < limit {
				t.committed(c.err())
				return
			}
			if next := positionOf(t.Image(), id).number; c.wait && next < id.number {
				t.requeue(batchID{id.stream, next})
			} else {
				s.repaired = &c.file
			}
			t.committed(nil)
		})
	})
}

// requeue puts a batch whose file is lost at the front of the spool, since a later one's commit would end it.
func (t *Trail) requeue(id batchID) {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spool.queue = slices.Insert(r.spool.queue, 0, &sealed{id: id, since: t.Now().Mono, charge: minFileBytes})
	r.charge(minFileBytes, 0)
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

// takeOver commits c, the first copy of its stream, if the broker that wrote the batch has returned without it
// or has left the cluster. It waits for a broker that is merely away, since that has the most complete log.
// Once the attempts to commit have failed for longer than overdueAfter, it returns the reason.
func (t *Trail) takeOver(image *coord.Image, c *storedCopy) (stuck string) {
	b := image.Broker(c.origin)
	if b != nil && !b.Lost() && (b.Fenced || c.writtenBy(b.Incarnation)) {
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
	t.copies.task.WakeOnTick(probeInterval)
	sources := t.sources(image, c.origin)
	fenced := slices.IndexFunc(sources, func(b *coord.Broker) bool { return b.Fenced })
	switch {
	case c.inFlight, b == nil && now-max(c.since, c.receivedAt) < removalWait:
	case fenced >= 0:
		c.err = collection{absent: []wire.NodeID{sources[fenced].Node}}.err()
	case c.err == nil || now >= c.retryAt:
		c.inFlight = true
		c.retryAt = now + min(max((now-c.since)/4, probeInterval), overdueAfter) // an attempt reads every copy
		t.commitCopy(c.copyID, func(err error) {
			c.result.Store(&err)
			t.copies.task.Wake()
		})
	}
	if c.err == nil || now-c.since <= overdueAfter {
		return ""
	}
	return fmt.Sprintf("node %d cannot commit its copies of the audit events of node %d: %v", t.Node, c.origin, c.err)
}

// commitCopy commits the next lines of a copy. It waits for every broker, since any may have a longer one.
func (t *Trail) commitCopy(id copyID, done func(error)) {
	then := func(err error, next func()) {
		refuse := func() { done(cmp.Or(err, error(errCopiesFull))) }
		if err != nil || !t.copies.reads.Submit(next, refuse) {
			refuse()
		}
	}
	collect := func() {
		file, err := readFile(t.FS, t.fileOfCopy(id))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			done(err)
			return
		}
		t.collect(id, file, 0, func(c collection) {
			then(c.err(), func() {
				if at := positionOf(t.Image(), id); at.passed(id.number, true) {
					done(nil)
				} else {
					t.submitLines(at, id.number, t.decode(id, c.file, len(c.file) == 0), done)
				}
			})
		})
	}
	// With old metadata, a broker that has just joined would seem to have left.
	t.Barrier(func(err error) { then(err, collect) })
}
