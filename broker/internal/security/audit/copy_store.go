package audit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxCopyJobs bounds the requests that wait for the disk. Each broker sends one at a time.
const maxCopyJobs = 256

// maxCopyBytes bounds the copies from one broker. Its own spool takes no more.
const maxCopyBytes = 2 * maxSpoolBytes

const probeFile, tempSuffix = "audit-probe", ".tmp"

var errCopiesFull = wire.Errorf(wire.CodeBusy, "too many copies of audit events wait")

// A copyStore has the copies of other brokers' batches until those are committed. Like a follower's
// records, they are acknowledged from the page cache. Only the jobs of its queue use copies and byOrigin.
type copyStore struct {
	queue    *work.Queue
	reads    *work.Queue           // they flush the files first, for which no copy must wait
	task     *work.Task            // runs settleCopies
	copies   []*storedCopy         // sorted
	bytes    atomic.Int64          // charged for them
	byOrigin map[wire.NodeID]int64 // the same
	files    copyFiles
	stuck    atomic.Pointer[string]
	closed   atomic.Bool
}

// A copyID names a batch in the whole cluster.
type copyID struct {
	origin wire.NodeID
	batchID
}

func (id copyID) sameStream(other copyID) bool {
	return id.origin == other.origin && id.stream == other.stream
}

type storedCopy struct {
	copyID
	size       int64 // received by this process; a power loss may have damaged what came before
	receivedAt time.Duration
	charge     int64
	complete   bool        // its file may have lines, which a late part of the log would damage
	hasTemp    bool        // a replacement has begun to arrive
	replacing  atomic.Bool // it has arrived, and is being checked
	takeover
}

func (t *Trail) fileOfCopy(id copyID) string {
	return path.Join(t.Dir, fmt.Sprintf("%s.node%d", path.Base(t.fileOf(id.batchID)), id.origin))
}

func parseCopyName(name string) (copyID, bool) {
	name, digits, _ := strings.Cut(name, ".node")
	origin, err := strconv.ParseInt(digits, 10, 32)
	id, ok := parseFileName(name)
	return copyID{wire.NodeID(origin), id}, ok && err == nil
}

func (t *Trail) hasValidName(id copyID) bool {
	parsed, ok := parseCopyName(path.Base(t.fileOfCopy(id)))
	return ok && parsed == id
}

func (s *copyStore) search(id copyID) (int, bool) {
	return slices.BinarySearchFunc(s.copies, id, func(c *storedCopy, id copyID) int {
		return cmp.Or(cmp.Compare(c.origin, id.origin), cmp.Compare(c.stream, id.stream), cmp.Compare(c.number, id.number))
	})
}

// reserve returns the copy of a batch, which it adds if necessary, and charges for a file of that size.
func (s *copyStore) reserve(id copyID, size int64) *storedCopy {
	i, ok := s.search(id)
	if !ok {
		s.copies = slices.Insert(s.copies, i, &storedCopy{copyID: id})
	}
	c := s.copies[i]
	s.setCharge(c, max(c.charge, size, minFileBytes))
	return c
}

func (s *copyStore) setCharge(c *storedCopy, charge int64) {
	s.bytes.Add(charge - c.charge)
	s.byOrigin[c.origin] += charge - c.charge
	if s.byOrigin[c.origin] == 0 {
		delete(s.byOrigin, c.origin)
	}
	c.charge = charge
}

// run runs job on one of the store's queues. It calls fail if that returns an error or cannot run.
func (s *copyStore) run(queue *work.Queue, fail func(error), job func() error) {
	refuse := func() { fail(errCopiesFull) }
	try := func() {
		if err := job(); err != nil {
			fail(err)
		}
	}
	if s.closed.Load() || !queue.Submit(try, refuse) {
		refuse()
	}
}

// serve replies with the result of f, which runs on a queue.
func (s *copyStore) serve(queue *work.Queue, reply func(wire.Message, error), f func() (wire.Message, error)) {
	s.run(queue, func(err error) { reply(nil, err) }, func() error {
		reply(f())
		return nil
	})
}

// StoreCopies serves another broker's request.
func (t *Trail) StoreCopies(req *peer.CopyAuditRequest, reply func(wire.Message, error)) {
	origin, parts := req.Origin, slices.Clone(req.Parts)
	for i := range parts {
		parts[i].Data = bytes.Clone(parts[i].Data)
	}
	t.copies.serve(t.copies.queue, reply, func() (wire.Message, error) {
		resp := &peer.CopyAuditResponse{Incarnation: t.Incarnation}
		if t.copies.byOrigin[origin] >= maxCopyBytes {
			return nil, errCopiesFull
		}
		if len(parts) == 0 { // only a write shows that the disk works again
			name := path.Join(t.Dir, probeFile)
			defer t.FS.Remove(name)
			return resp, writeAt(t.FS, name, 0, []byte{0})
		}
		for _, part := range parts {
			size, err := t.storeCopy(copyID{origin, batchID{part.Stream, part.Number}}, part.Offset, part.Data)
			if err != nil {
				return nil, err
			}
			resp.Sizes = append(resp.Sizes, size)
		}
		return resp, nil
	})
}

// receive returns the copy for which a part has arrived.
func (t *Trail) receive(id copyID, offset int64) (*storedCopy, error) {
	_, known := t.copies.search(id)
	if !known && !t.hasValidName(id) || offset < 0 || offset > maxCopyBytes {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "%q is no stream of audit events, or the part is out of range", id.stream)
	}
	c := t.copies.reserve(id, 0)
	c.receivedAt = t.Now().Mono
	if !known {
		t.copies.task.Wake() // the batch may be committed already, or its broker gone
	} else if c.size == 0 && !c.complete {
		var err error
		c.complete, err = t.isComplete(id)
		return c, err
	}
	return c, nil
}

// isComplete checks a copy that an earlier run may have left. Responses wait, so it does not flush.
func (t *Trail) isComplete(id copyID) (bool, error) {
	f, err := t.FS.Open(t.fileOfCopy(id), vfs.Create)
	if err != nil {
		return false, err
	}
	defer f.Close()
	file, err := io.ReadAll(io.NewSectionReader(f, 0, maxCopyBytes))
	_, last := scanFile(t.seedOf(id.batchID), file)
	return last == kindStop, err
}

// readCopy returns the intact frames of a copy, which may be missing, and the kind of the last.
func (t *Trail) readCopy(id copyID) (_ []byte, last byte, _ error) {
	file, err := readFile(t.FS, t.fileOfCopy(id))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, err
	}
	size, last := scanFile(t.seedOf(id.batchID), file)
	return file[:size], last, nil
}

// storeCopy returns the size of the copy. A log's bytes never change, so a repeated part does no harm.
func (t *Trail) storeCopy(id copyID, offset int64, data []byte) (int64, error) {
	c, err := t.receive(id, offset)
	end := offset + int64(len(data))
	switch {
	case err != nil:
		return 0, err
	case c.complete:
		return end, nil
	case offset > c.size:
		return c.size, nil
	}
	t.copies.reserve(id, end)
	if err := t.writeCopy(id, offset, data); err != nil {
		return 0, err
	}
	c.size = max(c.size, end)
	return c.size, nil
}

func writeAt(disk vfs.FS, name string, offset int64, data []byte) error {
	f, err := disk.Open(name, vfs.Create)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Close())
}

// settleCopies removes the copies of committed batches, and commits those that their broker has lost.
func (t *Trail) settleCopies() {
	s, image := &t.copies, t.Image()
	if s.closed.Load() {
		return
	}
	var first *storedCopy   // of a stream's copies that stay
	var removed *storedCopy // the last so far
	var stuck string
	s.copies = slices.DeleteFunc(s.copies, func(c *storedCopy) bool {
		if first != nil && first.sameStream(c.copyID) {
			return false
		}
		if removed != nil && removed.sameStream(c.copyID) { // a stream waits once for its broker
			c.begun, c.since = removed.begun, removed.since
		}
		if positionOf(image, c.copyID).passed(c.number, true) {
			s.files.release(c.copyID)
			t.FS.Remove(t.fileOfCopy(c.copyID)) // if the file stays, the next run finds it committed
			if c.hasTemp {
				t.FS.Remove(t.fileOfCopy(c.copyID) + tempSuffix)
			}
			s.setCharge(c, 0)
			removed = c
			return true
		}
		first = c
		stuck = cmp.Or(stuck, t.takeOver(image, c))
		return false
	})
	s.stuck.Store(&stuck)
}
