package audit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// maxCopyJobs bounds the requests that wait for the disk. Each broker sends one at a time.
const maxCopyJobs = 256

const probeFile = "audit-probe"

var errCopiesFull = wire.Errorf(wire.CodeBusy, "too many copies of audit events wait")

// A copyStore has the copies of other brokers' batches until those are committed. Like a follower's
// records, they are acknowledged from the page cache. Only the jobs of its queue use copies.
type copyStore struct {
	queue  *work.Queue
	task   *work.Task    // runs settleCopies
	copies []*storedCopy // sorted
	bytes  atomic.Int64  // charged for them
	stuck  atomic.Pointer[string]
	closed atomic.Bool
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
	charge := max(c.charge, size, minFileBytes)
	s.bytes.Add(charge - c.charge)
	c.charge = charge
	return c
}

// serve replies with the result of f, which runs on the queue.
func (s *copyStore) serve(reply func(wire.Message, error), f func() (wire.Message, error)) {
	refuse := func() { reply(nil, errCopiesFull) }
	if s.closed.Load() || !s.queue.Submit(func() { reply(f()) }, refuse) {
		refuse()
	}
}

// StoreCopies serves another broker's request.
func (t *Trail) StoreCopies(req *brokerapi.CopyAuditRequest, reply func(wire.Message, error)) {
	origin, parts := req.Origin, slices.Clone(req.Parts)
	for i := range parts {
		parts[i].Data = bytes.Clone(parts[i].Data)
	}
	t.copies.serve(reply, func() (wire.Message, error) {
		resp := new(brokerapi.CopyAuditResponse)
		if t.copies.bytes.Load() >= maxSpoolBytes {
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

// storeCopy returns the size of the copy. A batch's bytes never change, so a repeated part does no harm.
func (t *Trail) storeCopy(id copyID, offset int64, data []byte) (int64, error) {
	s, name := &t.copies, t.fileOfCopy(id)
	if parsed, ok := parseCopyName(path.Base(name)); !ok || parsed != id || offset < 0 {
		return 0, wire.Errorf(wire.CodeInvalidRequest, "%q is no stream of audit events, or the part is out of range", id.stream)
	}
	c := s.reserve(id, 0)
	c.receivedAt = t.Now().Mono
	if c.size == 0 {
		s.task.Wake() // the batch may be committed already, or its broker gone
	}
	if offset > c.size {
		return c.size, nil
	}
	end := offset + int64(len(data))
	s.reserve(id, end)
	if err := writeAt(t.FS, name, offset, data); err != nil {
		return 0, err
	}
	c.size = max(c.size, end)
	return c.size, nil
}

func writeAt(disk storage.FS, name string, offset int64, data []byte) error {
	f, err := disk.Open(name, storage.Create)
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
			t.FS.Remove(t.fileOfCopy(c.copyID)) // if the file stays, the next run finds it committed
			s.bytes.Add(-c.charge)
			removed = c
			return true
		}
		first = c
		stuck = cmp.Or(stuck, t.takeOver(image, c))
		return false
	})
	s.stuck.Store(&stuck)
}
