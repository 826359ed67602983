package wire

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/bits"

	"github.com/teralog/teralog/mem"
)

// A Record is one record of a batch. Null is nil; empty is not nil.
type Record struct {
	Offset  Offset
	Time    int64 // ms since the epoch: its event time, or the append time if the topic says so
	Key     []byte
	Value   []byte
	Headers []Header // in the order given, repeats included
}

// An Entry is a record with its place in a log.
type Entry struct {
	Topic       string
	Partition   int32
	LeaderEpoch Epoch // under which it was appended
	AppendTime  int64 // ms since the epoch
	Record            // Offset, Time, Key, Value, Headers
}

// A Header is one name and value of a record. Key is never nil, Value may be.
type Header struct {
	Key   []byte
	Value []byte
}

// Limits of the headers of one record, inclusive, for those who write records.
// Readers take what is there.
const (
	MaxHeaders     = 1024
	MaxHeaderBytes = 64 << 10 // keys and values together
)

// sections holds the buffers of decoders and builders that were given no pool
// of their own.
var sections = mem.NewPool("records")

// A Decoder iterates over the records of batches, one batch after another. It
// keeps its buffers from batch to batch; warm, it allocates nothing. The zero
// value is ready. It belongs to one goroutine; Release gives back what it
// holds.
type Decoder struct {
	MaxRecords int       // greatest records section it uncompresses, in bytes; 0: DefaultMaxRecords
	Pool       *mem.Pool // of the scratch buffer; nil: one shared by all
	Topic      string    // what entries are said to be of: a batch knows its topic by number only

	scratch *mem.Buf // the uncompressed section, once there was one

	// the open batch
	r          Reader // over its section
	count      int
	read       int // records read
	base       Offset
	lastDelta  int32
	baseTime   int64
	appendTime int64
	stamped    bool  // appendTime is the records' time
	delta      int32 // of the record read last, -1 at the start
	partition  int32
	epoch      Epoch

	one     [1]Entry // what Next returned last
	headers []Header // of all records read since Forget
}

// Records calls f with each record of b, which must be verified. It stops at
// the first error of f and returns it. The record and its slices are valid
// until f returns, unless Take takes the scratch buffer over; the struct and
// Headers are used again in any case. Errors over the bytes wrap ErrCorrupt,
// a section above the limit is TOO_LARGE.
func (b Batch) Records(d *Decoder, f func(*Record) error) error {
	if err := d.Open(b); err != nil {
		return err
	}
	for {
		switch r, err := d.Next(); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		default:
			if err := f(r); err != nil {
				return err
			}
		}
	}
}

// Open starts at the first record of b, which must be verified. Key and value
// of records alias b if it is not compressed, else the scratch buffer.
// After an error there is nothing to read.
func (d *Decoder) Open(b Batch) error {
	d.r.Reset(nil)
	d.count, d.read = 0, 0
	section, err := d.Section(b)
	if err != nil {
		return err
	}
	d.OpenSection(b, section)
	return nil
}

// OpenSection is Open for a caller that has kept the result of Section.
func (d *Decoder) OpenSection(b Batch, section []byte) {
	d.r.Reset(section)
	d.count, d.read = b.Count(), 0
	d.base, d.lastDelta, d.delta = b.BaseOffset(), b.LastOffsetDelta(), -1
	d.baseTime, d.appendTime, d.stamped = b.BaseTime(), b.AppendTime(), b.AppendTimeType()
	d.partition, d.epoch = b.Partition(), b.LeaderEpoch()
}

// Next returns the next record, valid until the next call, or io.EOF once all
// were read and nothing is left over.
func (d *Decoder) Next() (*Record, error) {
	d.headers = d.headers[:0]
	if _, err := d.Read(d.one[:]); err != nil {
		return nil, err
	}
	return &d.one[0].Record, nil
}

// maxHeld is how many headers a Decoder holds before it is Full, give or take
// one record's.
const maxHeld = 64 << 10

// Read fills out with the next records and returns how many there are: fewer than
// it has room for only with an error, which is as Next's, or if d is Full. Key and
// Value are valid as long as the section they alias, Headers no longer than that
// and until Forget or Next.
func (d *Decoder) Read(out []Entry) (n int, err error) {
	for ; n < len(out) && !d.Full(); n++ {
		k := d.quick(out[n:min(len(out), n+d.count-d.read)])
		d.read += k
		if n += k; n == len(out) {
			break
		}
		if err := d.slow(&out[n]); err != nil {
			out[n] = Entry{}
			return n, err
		}
	}
	return n, nil
}

// Full reports whether so many headers were read that Read takes no more records
// before Forget: a header of two bytes takes 48 in memory.
func (d *Decoder) Full() bool { return len(d.headers) >= maxHeld }

// Forget ends the life of the headers that Read gave out.
func (d *Decoder) Forget() {
	clear(d.headers)
	d.headers = d.headers[:0]
}

// quick fills out, which the batch has records for, as long as they are of the usual
// kind, and returns how many were: no number takes more than two bytes, the offset's
// delta three. Any other, damaged ones included, it leaves to slow.
//
// What stands before the key is then one word at most. Each mask looks at the bits that
// say "more follows", and at those of sign and attributes, which must be 0.
func (d *Decoder) quick(out []Entry) int {
	p, at := d.r.b, uint64(d.r.at)
	for i := range out {
		if at+8 > uint64(len(p)) {
			return i
		}
		w := binary.LittleEndian.Uint64(p[at : at+8 : at+8])
		var end uint64
		switch {
		case w&0xff8081 == 0x80:
			end, at, w = at+2+(w>>1&0x3f|w>>2&0x1fc0), at+3, w>>24
		case w&0xff81 == 0:
			end, at, w = at+1+(w>>1&0x3f), at+2, w>>16
		default:
			return i
		}
		var time uint64
		switch {
		case w&0x80 == 0:
			time, at, w = w&0x7f, at+1, w>>8
		case w&0x8000 == 0:
			time, at, w = w&0x7f|w>>1&0x3f80, at+2, w>>16
		default:
			return i
		}
		var delta int32
		switch {
		case w&0x8081 == 0x80:
			delta, at = int32(w>>1&0x3f|w>>2&0x1fc0), at+2
		case w&0x81 == 0:
			delta, at = int32(w>>1&0x3f), at+1
		case w&0x808081 == 0x8080:
			delta, at = int32(w>>1&0x3f|w>>2&0x1fc0|w>>3&0xfe000), at+3
		default:
			return i
		}
		if end > uint64(len(p)) || delta <= d.delta || delta > d.lastDelta {
			return i
		}
		e := &out[i]
		e.Offset = d.base + Offset(delta)
		if e.Time = d.baseTime + (int64(time>>1) ^ -int64(time&1)); d.stamped {
			e.Time = d.appendTime
		}
		e.Headers = nil
		d.place(e)
		record := p[:end:end]
		e.Key, at = blob(record, at)
		e.Value, at = blob(record, at)
		if at >= end || (at+1 < end || record[at] != 0) && !d.quickHeaders(record[at:], e) {
			return i
		}
		at = end
		d.delta, d.r.at = delta, int(end)
	}
	return len(out)
}

// quickHeaders gives e the headers that are all of p, if they are of the usual kind,
// fewer than 64, and do not make d Full.
func (d *Decoder) quickHeaders(p []byte, e *Entry) bool {
	from, to := len(d.headers), len(d.headers)+int(p[0]>>1)
	if p[0]&0x81 != 0 || to > min(cap(d.headers), maxHeld-1) {
		return false
	}
	hs, at := d.headers[from:to:to], uint64(1)
	for i := range hs {
		h := &hs[i]
		if h.Key, at = blob(p, at); h.Key == nil {
			return false
		}
		h.Value, at = blob(p, at)
	}
	if at != uint64(len(p)) {
		return false
	}
	e.Headers, d.headers = hs, d.headers[:to]
	return true
}

// blob returns the key or value at p[at:] and where it ends. If its length takes more
// than two bytes or is wrong, that is beyond p, and so for all that follows. It is
// just small enough to be inlined.
func blob(p []byte, at uint64) ([]byte, uint64) {
	if at < uint64(len(p)) {
		n := uint64(p[at])
		if at++; n == 1 {
			return nil, at
		} else if n >= 0x80 && at < uint64(len(p)) {
			n += uint64(uint32(int8(p[at])))<<7 - 0x80 // a third byte makes it huge,
			at++
		}
		if end := at + bits.RotateLeft64(n, -1); end <= uint64(len(p)) { // and so does a sign
			return p[at:end:end], end
		}
	}
	return nil, math.MaxUint64
}

// place says where e, a record of the open batch, lies.
func (d *Decoder) place(e *Entry) {
	e.Topic, e.Partition, e.LeaderEpoch, e.AppendTime = d.Topic, d.partition, d.epoch, d.appendTime
}

// slow reads a record of any kind, or the batch's end.
func (d *Decoder) slow(e *Entry) error {
	if d.read == d.count {
		if err := d.r.Finish(); err != nil {
			return fmt.Errorf("after the last record: %w", err)
		}
		return io.EOF
	}
	d.read++
	d.place(e)
	d.careful(&e.Record)
	if d.r.err != nil {
		return fmt.Errorf("record %d of %d: %w", d.read, d.count, d.r.err)
	}
	return nil
}

// careful reads one record; a fault stays in the reader. For that time the
// reader ends where the record says it does.
func (d *Decoder) careful(rec *Record) {
	r := &d.r
	n := r.length()
	section := r.b
	r.b = section[:r.at+n]
	if attr := r.U8(); attr != 0 {
		r.Failf("record attributes %d", attr)
	}
	rec.Time = d.baseTime + r.Varint()
	if d.stamped {
		rec.Time = d.appendTime
	}
	delta := r.Varint32()
	if delta <= d.delta || delta > d.lastDelta {
		r.Failf("offset delta %d after %d, the last is %d", delta, d.delta, d.lastDelta)
	}
	d.delta = delta
	rec.Offset = d.base + Offset(delta)
	rec.Key = r.NullBytes()
	rec.Value = r.NullBytes()
	rec.Headers = d.readHeaders(r)
	if r.Finish() == nil {
		r.b = section
	}
}

// readHeaders reads a record's headers; nil if it has none, or a fault.
func (d *Decoder) readHeaders(r *Reader) []Header {
	from := len(d.headers)
	n := r.VarCount(2)
	for i := 0; i < n && r.err == nil; i++ {
		d.headers = extend(d.headers, 2*from+n, r.Left())
		d.headers[from+i] = Header{r.VarBytes(), r.NullBytes()}
	}
	if n == 0 || r.err != nil {
		return nil
	}
	return d.headers[from : from+n : from+n]
}

// Section returns the uncompressed records section of b, which must be
// verified: b's own bytes without a codec, else the scratch buffer, valid
// until the next batch. A section longer than MaxRecords is refused before
// memory is taken for it.
func (d *Decoder) Section(b Batch) ([]byte, error) {
	codec, n := b.Codec(), b.RecordsLength()
	if codec == None {
		return b[HeaderSize:], nil
	}
	if limit := d.limit(); n > limit {
		return nil, Errorf(CodeTooLarge, "records section of %d bytes, the limit is %d", n, limit)
	}
	dst := d.room(codec.decompressRoom(n))[:n]
	if err := codec.decompress(dst, b[HeaderSize:]); err != nil {
		return nil, fmt.Errorf("%w %s records: %w", ErrCorrupt, codec, err)
	}
	return dst, nil
}

// limit returns the length in bytes of the largest section that d decompresses.
func (d *Decoder) limit() int { return cmp.Or(min(d.MaxRecords, MaxRecordsBytes), DefaultMaxRecords) }

// room returns n bytes of scratch.
func (d *Decoder) room(n int) []byte {
	if d.scratch != nil && cap(d.scratch.B) < n {
		d.Release()
	}
	if d.scratch == nil {
		d.scratch = pool(d.Pool).Get(n)
	}
	d.scratch.B = d.scratch.B[:n]
	return d.scratch.B
}

func pool(p *mem.Pool) *mem.Pool {
	if p == nil {
		return sections
	}
	return p
}

// Take gives the scratch buffer to the caller, who releases it: records of the
// open batch stay valid until then. It is nil if nothing was uncompressed.
func (d *Decoder) Take() *mem.Buf {
	b := d.scratch
	d.scratch = nil
	return b
}

// Release gives the scratch buffer back to its pool. Records read from it are
// no longer valid. The decoder may be used on.
func (d *Decoder) Release() {
	if b := d.Take(); b != nil {
		b.Release()
	}
}

// AppendPlain appends b, which must be verified, as a batch without codec:
// what a reader without decompressors is sent. All else, the leader's stamp
// included, stays the same. A section above the decoder's limit, or one that
// makes a batch longer than MaxBatchBytes, is TOO_LARGE; dst is then as before.
func (b Batch) AppendPlain(dst []byte, d *Decoder) ([]byte, error) {
	if n := HeaderSize + b.RecordsLength(); n > MaxBatchBytes {
		return dst, Errorf(CodeTooLarge, "batch of %d bytes once uncompressed, the limit is %d", n, MaxBatchBytes)
	}
	section, err := d.Section(b)
	if err != nil {
		return dst, err
	}
	at := len(dst)
	dst = append(append(dst, b[:HeaderSize]...), section...)
	p := Batch(dst[at:])
	binary.LittleEndian.PutUint32(p[atBatchLength:], uint32(len(p)))
	binary.LittleEndian.PutUint32(p[atRecordsCRC:], crcOf(section))
	binary.LittleEndian.PutUint16(p[atAttributes:], b.Attributes()&^codecMask)
	p.sealHeader()
	return dst, nil
}
