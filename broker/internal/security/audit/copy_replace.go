package audit

import (
	"bytes"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// ReplaceCopy serves another broker's request. The parts of a file are collected in a temporary one.
func (t *Trail) ReplaceCopy(req *peer.ResendAuditRequest, reply func(wire.Message, error)) {
	s, id := &t.copies, copyID{req.Origin, batchID{req.Part.Stream, req.Part.Number}}
	offset, data, last := req.Part.Offset, bytes.Clone(req.Part.Data), req.Last
	done := func(err error) { reply(&peer.ResendAuditResponse{Incarnation: t.Incarnation}, err) }
	s.run(s.queue, done, func() error {
		c, err := t.storeTemp(id, offset, data)
		if err != nil || c.complete || !last {
			done(err)
		} else {
			t.replaceIfBetter(c, offset+int64(len(data)), done)
		}
		return nil
	})
}

func (t *Trail) storeTemp(id copyID, offset int64, data []byte) (*storedCopy, error) {
	if _, known := t.copies.search(id); !known && t.copies.byOrigin[id.origin] >= maxCopyBytes {
		return nil, errCopiesFull
	}
	c, err := t.receive(id, offset)
	if err != nil || c.complete {
		return c, err
	}
	if c.replacing.Load() {
		return nil, wire.Errorf(wire.CodeBusy, "the previous transfer is still being flushed")
	}
	temp := t.fileOfCopy(id) + tempSuffix
	if offset == 0 && c.hasTemp {
		t.FS.Remove(temp) // if a longer one stays, checkTemp refuses it
	}
	t.copies.reserve(id, c.size+offset+int64(len(data)))
	c.hasTemp = true
	return c, writeAt(t.FS, temp, offset, data)
}

// replaceIfBetter renames the temporary file of c, which must have that size, if it is complete or a longer log.
func (t *Trail) replaceIfBetter(c *storedCopy, size int64, done func(error)) {
	s, name := &t.copies, t.fileOfCopy(c.copyID)
	c.replacing.Store(true)
	end := func(err error) {
		c.replacing.Store(false)
		done(err)
	}
	s.run(s.reads, end, func() error {
		complete, longer, err := t.checkTemp(c.copyID, size)
		if err != nil {
			return err
		}
		s.run(s.queue, end, func() error {
			if removed := c.charge == 0; !removed && (complete || longer && size > c.size) {
				s.files.release(c.copyID)
				if err := t.FS.Rename(name+tempSuffix, name); err != nil {
					return err
				}
				c.size, c.complete, c.hasTemp = size, complete, false
				s.setCharge(c, max(size, minFileBytes))
			}
			end(nil)
			return nil
		})
		return nil
	})
}

// checkTemp flushes a temporary file, and reports whether it is the complete batch or a longer log than the copy.
func (t *Trail) checkTemp(id copyID, size int64) (complete, longer bool, _ error) {
	file, err := readFile(t.FS, t.fileOfCopy(id)+tempSuffix)
	if err != nil {
		return false, false, err
	}
	intact, last := scanFile(t.seedOf(id.batchID), file)
	if intact != size || int64(len(file)) != size || last == kindLine {
		return false, false, wire.Errorf(wire.CodeInvalidRequest, "the parts do not make up a file of audit events")
	}
	if last == kindStop {
		return true, false, nil
	}
	old, oldLast, err := t.readCopy(id)
	return false, oldLast != kindLine && size > int64(len(old)), err
}
