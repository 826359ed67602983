package dataplane

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// A fetch with a filter responds after this much work, so that its client sees progress
	// and other searches get their turn.
	maxSearchBytes = 64 << 20
	maxSearchTime  = 50 * time.Millisecond

	searchReadBytes = 256 << 10
)

// A search is one pass of a fetch with a filter. It runs on a worker that may wait for disks.
type search struct {
	*Fetch
	decoder  wire.Decoder
	stored   []byte // of the last read
	matches  []byte // the batches for the partition at hand
	until    time.Duration
	readable int64 // bytes that may still be read
	sendable int64 // and sent
}

// search completes a fetch whose spans name the partitions that have records to examine.
func (f *Fetch) search() {
	d := f.plane
	if f.Caller.AddUnread(0) > d.Responses.Max()/responseShare {
		f.refuse(errUnread)
		return
	}
	err := f.searchSpans()
	switch now := d.Now(); {
	case len(f.files) > 0 || f.lastErr != nil:
		f.finish(nil)
	case err != nil:
		f.refuse(err)
	case len(f.pending) > 0 && now.Mono < f.began+minRemoteWait && !f.cancelled():
		f.wait(now)
	default:
		f.finish(nil)
	}
}

// searchSpans fills the results and files. An error says that memory ran out on the way.
func (f *Fetch) searchSpans() error {
	d := f.plane
	scratch := Buffers.Get(searchReadBytes)
	defer scratch.Release()
	x := search{Fetch: f, stored: scratch.B, until: d.Now().Mono + maxSearchTime,
		readable: d.Admission.LimitResponse(f.Caller, maxSearchBytes), sendable: min(f.MaxBytes, d.bufferedLimit())}
	defer x.decoder.Release()
	for i := range f.spans {
		if f.cancelled() || len(f.files) > 0 && x.exhausted() {
			break
		}
		if f.diskOf(&f.spans[i]).searches != f.worker { // a later fetch takes it
			continue
		}
		if err := x.serve(&f.spans[i]); err != nil {
			return err
		}
	}
	return nil
}

func (x *search) exhausted() bool {
	return x.readable <= 0 || int64(len(x.matches)) >= x.sendable || x.plane.Now().Mono >= x.until
}

// serve searches one partition. After any progress, an error is left for the next fetch to meet.
func (x *search) serve(s *span) error {
	from := x.Positions[s.index].Offset
	next, err := x.advance(s, from)
	x.plane.count.searched.Add(s.searched)
	if next == from {
		if download, ok := errors.AsType[pendingRead](err); ok {
			x.pending = append(x.pending, download)
		} else if err != nil {
			x.reject(s.index, err)
		}
		return nil
	}
	if s.Next < next {
		id := x.partitions[s.index].ID()
		x.matches = append(x.matches, wire.EmptyBatch(id, next-1, next, epochBefore(s.view, next), 0)...)
	}
	out, err := x.newBuffer(int64(len(x.matches)))
	if err != nil {
		return err
	}
	copy(out.B, x.matches)
	x.files = append(x.files, out.file())
	r := &x.Results[s.index]
	r.Bytes, r.Next = uint32(len(out.B)), next
	x.sendable -= int64(r.Bytes)
	x.matches = x.matches[:0]
	return nil
}

// epochBefore returns what a reader at an offset must give as its last epoch, so that it
// notices if the records that it has skipped are replaced.
func epochBefore(v *repl.View, at wire.Offset) wire.Epoch {
	if at <= v.Log.Start() {
		return wire.NoEpoch
	}
	return v.Log.EpochBefore(at)
}

// advance collects matches until the work is used up, and returns the offset that it has reached.
func (x *search) advance(s *span, from wire.Offset) (at wire.Offset, err error) {
	bound := readBound(s.view, x.ReadCommitted)
	stop := bound
	if s.index < len(x.Stops) && x.Stops[s.index] > from {
		stop = min(stop, x.Stops[s.index])
	}
	quota, indexed := s.quota.LimitResponse(math.MaxInt64), s.topic.Config.KeyIndex().Serves(x.Filter)
	defer func() {
		if _, waits := errors.AsType[pendingRead](err); waits && indexed {
			x.plane.Remote.LookAhead(x.partitions[s.index].ID(), x.Filter, at, min(stop, s.view.Log.Start()))
		}
	}()
	var known keyindex.Candidates
	for at = from; at < stop && (at == from || s.searched < quota && !x.full(s)); {
		if indexed && at >= known.End {
			if known, err = x.candidates(s, at); err != nil {
				return at, err
			}
		}
		var within *keyindex.Span
		if at < known.End {
			if within = known.Next(at); within == nil || within.From >= stop {
				at = min(known.End, stop)
				continue
			}
			at = max(at, within.From)
		}
		next, err := x.examine(s, at, bound, within)
		if err != nil || next == at {
			return next, err
		}
		at = next
	}
	return at, nil
}

// full reports whether the search of a partition should stop here.
func (x *search) full(s *span) bool {
	return len(x.matches) >= int(x.Positions[s.index].MaxBytes) || x.exhausted()
}

func (x *search) candidates(s *span, at wire.Offset) (keyindex.Candidates, error) {
	if at >= s.view.Log.Start() || !x.plane.tiered(s.topic.ID) {
		return s.view.Log.KeyCandidates(x.Filter, at), nil
	}
	return x.plane.Remote.Candidates(x.partitions[s.index].ID(), x.Filter, at)
}

// examine collects the matches of one read, and returns the offset that it has reached.
func (x *search) examine(s *span, at, bound wire.Offset, within *keyindex.Span) (wire.Offset, error) {
	aborted, err := x.read(s, at, bound, within)
	if err != nil {
		return at, err
	}
	for batch, err := range wire.Batches(x.stored) {
		if err == nil {
			err = batch.Verify()
		}
		if err != nil {
			return at, wire.Errorf(wire.CodeStorageError, "the batch at offset %d changed during the read: %v", at, err)
		}
		hidden := x.ReadCommitted && slices.ContainsFunc(aborted, func(t wire.AbortedTxn) bool { return t.Covers(batch) })
		if !hidden && !batch.Control() && batch.Count() > 0 {
			if err := x.collect(s, batch, at); err != nil {
				return at, err
			}
		}
		at = batch.NextOffset()
		s.searched += int64(len(batch))
		x.readable -= int64(len(batch))
		// Few stored bytes may stand for many records.
		if (batch.Codec() != wire.None || s.Next == at) && x.full(s) {
			break
		}
	}
	return at, nil
}

// collect appends what matches of a batch, and moves s.Next behind it.
func (x *search) collect(s *span, batch wire.Batch, from wire.Offset) error {
	subset, err := batch.AppendMatching(nil, &x.decoder, x.Filter, from)
	if err != nil {
		subset = batch // the client decodes or reports it, as after any fetch
	}
	switch {
	case len(subset) == 0:
		return nil
	case x.Form == Plain:
		if x.matches, _, err = appendPlain(x.matches, subset, &x.decoder); err != nil {
			return err
		}
	default:
		x.matches = append(x.matches, subset...)
	}
	s.Next = batch.NextOffset()
	s.matched += int64(wire.Batch(subset).Count())
	if _, audited := x.plane.Audits(wire.OpRead, s.topic); audited {
		x.listOffsets(s, subset)
	}
	return nil
}

// listOffsets adds the offsets of a batch's records to s.matches.
func (x *search) listOffsets(s *span, batch wire.Batch) {
	add := func(first, last wire.Offset) {
		if n := len(s.matches); n > 0 && s.matches[n-1].Last+1 == first {
			s.matches[n-1].Last = last
		} else {
			s.matches = append(s.matches, OffsetRange{x.Positions[s.index].Partition, first, last})
		}
	}
	err := batch.Records(&x.decoder, func(r *wire.Record) error {
		add(r.Offset, r.Offset)
		return nil
	})
	if err != nil { // the client gets all of it
		add(batch.BaseOffset(), batch.LastOffset())
	}
}

// read fills x.stored with batches from the one that holds at. It returns the aborted
// transactions among them.
func (x *search) read(s *span, at, bound wire.Offset, within *keyindex.Span) (aborted []wire.AbortedTxn, err error) {
	log, id := s.view.Log, x.partitions[s.index].ID()
	size := min(searchReadBytes, max(x.readable, 1))
	if within != nil {
		size = min(size, within.Len) // not by offset: compaction may have moved the boundaries of batches
	}
	var part span
	defer closeRange(&part.FileRange)
	part.Range, err = x.findVerified(s, at, bound, int(size))
	switch {
	case err == nil:
		aborted = log.Aborted(nil, at, part.Next)
	case !errors.Is(err, wire.CodeOutOfRange) || !x.plane.tiered(id.Topic):
	case within != nil && at < log.Start():
		part.FileRange, aborted, err = x.plane.Remote.ReadCandidate(id, x.Filter, at, bound, int(size))
	default:
		part.FileRange, _, _, aborted, err = x.plane.Remote.Read(id, at, bound, int(size))
	}
	x.stored = slices.Grow(x.stored[:0], int(part.Len))[:part.Len]
	if err != nil || part.Len == 0 {
		return nil, err
	}
	return aborted, part.read(x.stored)
}

// findVerified is storage.View.Find with the checks and the throttle of a fetch.
func (x *search) findVerified(s *span, at, bound wire.Offset, maxBytes int) (storage.Range, error) {
	for range maxVerifyPasses {
		r, err := s.view.Log.Find(at, bound, maxBytes)
		if err != nil || r.Len == 0 || r.Sound() {
			return r, err
		}
		if err = x.checkCold(s, &r); err == nil {
			return r, nil
		}
		closeRange(&r.FileRange)
		if !errors.Is(err, wire.CodeCorrupt) {
			return storage.Range{}, err
		}
	}
	return storage.Range{}, errTooDamaged
}
