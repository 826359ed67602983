package dataplane

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// maxBufferedBytes bounds a response in the Bytes or Plain form, apart from its
// first batch.
const maxBufferedBytes = 16 << 20

// responseShare is the fraction of Plane.Responses from which a connection gets no more
// until it has read, and the fraction of the free part that one response aims at.
const responseShare = 16

var errUnread error = &wire.Error{
	Code: wire.CodeBusy, Message: "this connection has yet to read its earlier responses",
	RetryAfter: 20 * time.Millisecond, Limit: wire.LimitMemory,
}

// Buffers is the pool of copied and decompressed responses.
var Buffers = mem.NewPool("plain")

// A buffer is pooled memory that is charged to a budget. The zero value is empty.
type buffer struct {
	*mem.Buf
	budget *mem.Budget
	caller *admission.Caller // may be nil
	size   int64
}

func (f *Fetch) newBuffer(size int64) (buffer, error) {
	if !f.plane.Responses.TryTake(size) {
		return buffer{}, errMemory
	}
	f.Caller.AddUnread(size)
	return buffer{Buffers.Get(int(size)), f.plane.Responses, f.Caller, size}, nil
}

// bufferedLimit returns the size of a response in the Bytes or Plain form, apart from its
// first batch. Responses shrink as memory runs short, so that it lasts for more readers.
func (d *Plane) bufferedLimit() int64 {
	return min(max((d.Responses.Max()-d.Responses.Used())/responseShare, 1), maxBufferedBytes)
}

func (b *buffer) release() {
	if b.Buf != nil {
		b.Release()
		b.budget.Give(b.size)
		b.caller.AddUnread(-b.size)
		b.Buf = nil
	}
}

// take moves the memory out of b.
func (b *buffer) take() buffer {
	owned := *b
	b.Buf = nil
	return owned
}

// file returns a range that owns the memory of b.
func (b buffer) file() wire.FileRange {
	return wire.FileRange{R: bytes.NewReader(b.B), Len: int64(len(b.B)), Done: b.release}
}

func (s *span) read(p []byte) error {
	if n, err := s.R.ReadAt(p, s.Off); n < len(p) {
		return fmt.Errorf("%w: read %d bytes at %d: %w", wire.CodeStorageError, s.Len, s.Off, err)
	}
	return nil
}

// copySpans completes a fetch in the Bytes form.
func (f *Fetch) copySpans() {
	var err error
	if f.copied, err = f.newBuffer(f.total); err != nil {
		f.refuse(err)
		return
	}
	free := f.copied.B
	for i := range f.spans {
		s := &f.spans[i]
		if err := s.read(free[:s.Len]); err != nil {
			f.reject(s.index, err)
			continue
		}
		f.Results[s.index].Data, free = free[:s.Len:s.Len], free[s.Len:]
	}
	f.finish(nil)
}

// ReadCached is a fetch of one position by the broker itself, on the caller's goroutine. It passes
// the result to use, unless the position is at the end. The result's Data is valid during that call.
// ReadCached returns false if use does, or if only Fetch can serve the position or report its error.
func (d *Plane) ReadCached(at wire.FetchPartition, readCommitted bool, use func(*wire.FetchResult) bool) bool {
	v, _, err := d.Reader(partitionOf(at))
	if err != nil || at.Offset < v.Log.Start() {
		return false
	}
	if bound := readBound(v, readCommitted); at.Offset >= bound {
		return at.Offset == bound && v.Err == nil
	}
	f := &Fetch{plane: d, Positions: []wire.FetchPartition{at}, MaxBytes: int64(at.MaxBytes), ReadCommitted: readCommitted, CopyBelow: maxCachedCopy}
	defer f.Release()
	f.locate(d.Now())
	f.copyCached()
	if len(f.spans) == 0 || !f.spans[0].copied || !use(&f.Results[0]) {
		return false
	}
	f.commit()
	return true
}

// maxCachedCopy bounds the bytes that copyCached takes for one response.
const maxCachedCopy = 1 << 20

// copyCached applies CopyBelow, with one buffer for all partitions. It leaves half of the
// memory for responses to those that cannot do without.
func (f *Fetch) copyCached() {
	fits := func(s *span, space int64) bool { return !s.remote && s.Len < f.CopyBelow && s.Len <= space }
	var size int64
	for i := range f.spans {
		if s := &f.spans[i]; fits(s, maxCachedCopy-size) {
			size += s.Len
		}
	}
	if size == 0 || f.plane.Responses.Used() > f.plane.Responses.Max()/2 {
		return
	}
	var err error
	if f.copied, err = f.newBuffer(size); err != nil {
		return
	}
	free := f.copied.B
	for i := range f.spans {
		if s := &f.spans[i]; fits(s, int64(len(free))) && s.ReadNow(free[:s.Len]) {
			f.Results[s.index].Data, free = free[:s.Len:s.Len], free[s.Len:]
			s.copied = true
			closeRange(&s.FileRange)
		}
	}
	if len(free) == len(f.copied.B) {
		f.copied.release()
	}
}

// decompress completes a fetch in the Plain form. It may stop within a span;
// the next fetch takes the rest.
func (f *Fetch) decompress() {
	if f.Caller.AddUnread(0) > f.plane.Responses.Max()/responseShare {
		f.refuse(errUnread)
		return
	}
	decoder := wire.Decoder{MaxRecords: wire.DefaultMaxRecords}
	defer decoder.Release()
	space := f.plane.bufferedLimit()
	for i := range f.spans {
		s := &f.spans[i]
		r := &f.Results[s.index]
		r.Bytes, r.Next = 0, f.Positions[s.index].Offset
		if space <= 0 {
			continue
		}
		switch plain, next, err := f.decompressSpan(s, space, &decoder); {
		case err == errMemory && len(f.files) == 0:
			f.refuse(err)
			return
		case err != nil && err != errMemory:
			f.reject(s.index, err)
		case plain.Buf != nil:
			if f.NativeCodecsOnly {
				hideEmpty(plain.B)
			}
			r.Bytes, r.Next = uint32(len(plain.B)), next
			f.files = append(f.files, plain.file())
			space -= int64(r.Bytes)
		}
	}
	f.finish(nil)
}

// decompressSpan returns the leading valid batches of s that fit space, and the
// offset after them. An error concerns the first batch.
func (f *Fetch) decompressSpan(s *span, space int64, decoder *wire.Decoder) (_ buffer, next wire.Offset, _ error) {
	stored, err := f.newBuffer(s.Len)
	if err != nil {
		return buffer{}, 0, err
	}
	defer stored.release()
	if err := s.read(stored.B); err != nil {
		return buffer{}, 0, err
	}
	prefix, size, err := measurePlain(stored.B, space, len(f.files) == 0)
	if prefix == 0 {
		if err != nil && !s.remote {
			err = cmp.Or(s.Check(), err) // Check makes the log remember damage
		}
		return buffer{}, 0, err
	}
	plain, err := f.newBuffer(size)
	if err != nil {
		return buffer{}, 0, err
	}
	defer plain.release()
	if plain.B, next, err = appendPlain(plain.B[:0], stored.B[:prefix], decoder); len(plain.B) == 0 {
		return buffer{}, 0, err
	}
	return plain.take(), next, nil
}

// measurePlain returns the stored and decompressed sizes of the leading valid
// batches that fit space, and the error that ended them, if any.
func measurePlain(stored []byte, space int64, atLeastOne bool) (prefix int, size int64, _ error) {
	for batch, err := range wire.Batches(stored) {
		if err == nil {
			err = batch.Verify()
		}
		if err != nil {
			return prefix, size, err
		}
		n := int64(wire.HeaderSize + batch.RecordsLength())
		if n > wire.MaxBatchBytes {
			return prefix, size, wire.Errorf(wire.CodeTooLarge, "the batch decompresses to %d bytes; fetch it compressed", n)
		}
		if size+n > space && (prefix > 0 || !atLeastOne) {
			break
		}
		prefix, size = prefix+len(batch), size+n
	}
	return prefix, size, nil
}

// appendPlain decompresses batches up to the first that fails.
func appendPlain(out, stored []byte, decoder *wire.Decoder) (_ []byte, next wire.Offset, err error) {
	for batch := range wire.Batches(stored) {
		if out, err = batch.AppendPlain(out, decoder); err != nil {
			if wire.CodeOf(err) != wire.CodeTooLarge {
				err = &storage.CorruptRange{From: batch.BaseOffset(), To: batch.NextOffset()}
			}
			break
		}
		next = batch.NextOffset()
	}
	return out, next, err
}
