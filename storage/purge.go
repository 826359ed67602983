package storage

import (
	"errors"
	"io"

	"github.com/teralog/teralog/wire"
)

// A Purge removes trimmed records from the segment that holds the log start, or erased ones
// from any segment. Batch headers and transaction markers stay, so replaying the segment still gives the
// producers' state.
//
// A worker calls Step until it is ready, the log's owner calls Apply, and the worker
// calls Close.
type Purge struct {
	log     *Log // for Apply only
	view    *View
	segment *segment
	before  wire.Offset        // the records below go
	erased  wire.ErasedRecords // so do these
	until   wire.Offset        // no batch from here on changes
	scanner *Scanner
	out     *Rewrite // nil while nothing has changed

	epoch      wire.Epoch // of the last batch read
	appendTime int64
	scratch    []byte
}

// Unpurged reports whether the log's segments may hold records below an offset. After
// a restart that is true until a Purge has looked.
func (v *View) Unpurged(before wire.Offset) bool {
	s, _ := v.picture(0)
	return s.base < before && wire.Offset(s.purged.Load()) < before
}

// UnlinkPending reports whether the file of a wholly trimmed segment that begins below
// an offset is still on disk, or the journal has removed bytes of the log. It waits for the disk.
func (v *View) UnlinkPending(before wire.Offset) (bool, error) {
	entries, err := v.home.fs.ReadDir(v.home.path)
	for _, e := range entries {
		if base, ok := parseName(e, logSuffix); ok && base < min(before, v.FirstBase()) {
			return true, nil
		}
	}
	return v.home.files.journal.holdsReleased(func(id wire.PartitionID) bool { return id == v.home.id }), err
}

// PlanPurge returns the work that removes the records below an offset. It returns nil if
// there is none, or if the trim or the segment is not in a recovery point yet; it seals
// the segment for that. The owner calls it.
func (l *Log) PlanPurge(before wire.Offset) (*Purge, error) {
	v := l.View()
	switch {
	case l.broken != nil || before > l.durableStart || !v.Unpurged(before):
		return nil, l.broken
	case len(l.sealed) == 0:
		return nil, l.Roll()
	}
	s := l.sealed[0]
	if s.final.End() <= l.start || s.final.End() > l.point.SegmentBase {
		return nil, nil
	}
	return &Purge{log: l, view: v, segment: s, before: before, until: before, scanner: v.Scan(s.base, s.final.End())}, nil
}

// Step reads about n bytes and reports whether Apply is due. Errors are as in Compaction.Step.
func (p *Purge) Step(n int64) (ready bool, err error) {
	for n > 0 {
		if p.out == nil && p.scanner.at >= p.until {
			return true, nil
		}
		read, err := p.copyBatch()
		switch {
		case err == io.EOF && p.out != nil:
			return true, p.out.Finish()
		case wire.CodeOf(err) == wire.CodeOutOfRange:
			return false, ErrStale
		case err != nil:
			return false, err
		}
		n -= int64(read)
	}
	return false, nil
}

func (p *Purge) copyBatch() (read int, err error) {
	at := p.scanner.at
	b, err := p.scanner.Next()
	if bad, ok := errors.AsType[*CorruptRange](err); ok && at < bad.To && bad.To <= p.view.start && p.erased == nil {
		// Nothing repairs trimmed records.
		p.scanner = p.view.Scan(bad.To, p.scanner.to)
		return wire.HeaderSize, p.replace(wire.EmptyBatch(p.view.home.id, at, bad.To, p.epoch, p.appendTime))
	} else if err != nil {
		return 0, err
	}
	p.epoch, p.appendTime = b.LeaderEpoch(), b.AppendTime()
	if thinned, removed, err := b.AppendErased(p.scratch[:0], p.erased); err != nil {
		return 0, err
	} else if removed > 0 {
		p.scratch = thinned
		return len(b), p.replace(thinned)
	}
	if at < p.before {
		if p.scratch, err = b.AppendTrimmed(p.scratch[:0], p.before); err != nil {
			return 0, err
		}
		if kept := wire.Batch(p.scratch); kept.Count() < b.Count() {
			return len(b), p.replace(kept)
		}
	}
	if p.out == nil {
		return len(b), nil
	}
	return len(b), p.out.Append(b)
}

// replace writes a changed batch, and before the first one all that precede it.
func (p *Purge) replace(b wire.Batch) (err error) {
	if p.out == nil {
		if p.out, err = p.view.Rewrite(p.segment.base, p.scanner.to); err != nil {
			return err
		}
		if err := p.out.Copy(b.BaseOffset()); err != nil {
			return err
		}
	}
	return p.out.Append(b)
}

// Apply puts the new segment in place. The owner calls it. Errors are those of Log.Swap.
func (p *Purge) Apply() error {
	s := p.segment
	if p.out != nil {
		if err := p.log.Swap(p.out); err != nil {
			return err
		}
		i, _ := overlapping(p.log.sealed, s.base, s.base+1)
		s = p.log.sealed[i]
	}
	s.purged.Store(int64(p.before))
	return nil
}

// Close releases the files of the purge.
func (p *Purge) Close() {
	if p.out != nil {
		p.out.Close()
	}
}
