package mirrorcheck

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"hash/maphash"
	"slices"

	"github.com/teralog/teralog/wire"
)

// maxRecords bounds a page, however well its records compress.
const maxRecords = 1 << 16

// A side says which log has a record that the other lacks.
type side uint8

const (
	both side = iota // or it is a tombstone, which may expire
	sourceOnly
	copyOnly
)

func (s side) describe(at wire.Offset) string {
	if s == sourceOnly {
		return fmt.Sprintf("the copy lacks the record at offset %d", at)
	}
	return fmt.Sprintf("the source lacks the record at offset %d", at)
}

// A digest stands for one committed record.
type digest struct {
	wire.ErasedRecord        // its position
	content, key      uint64 // content is comparable only within a process
	keyed, tombstone  bool
}

// Records are the committed records of one log from some offset up to Next, exclusive.
type Records struct {
	Next    wire.Offset
	digests []digest
}

var (
	seed    = maphash.MakeSeed()
	errFull = errors.New("the page is full")
)

// Read hashes the records from an offset on in the batches of a read_committed fetch.
func Read(data []byte, aborted []wire.AbortedTxn, from wire.Offset) (Records, error) {
	d := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer d.Release()
	all := Records{Next: from}
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		covers := func(a wire.AbortedTxn) bool { return a.Covers(b) }
		if err == nil && !b.Control() && !(b.Transactional() && slices.ContainsFunc(aborted, covers)) {
			err = b.Records(&d, func(r *wire.Record) error { return all.add(r, b.Position(r)) })
		}
		if err == errFull {
			break
		} else if err != nil {
			return all, fmt.Errorf("offset %d: %w", all.Next, err)
		}
		all.Next = max(all.Next, b.NextOffset())
	}
	return all, nil
}

func (all *Records) add(r *wire.Record, at wire.ErasedRecord) error {
	if r.Offset < all.Next {
		return nil
	} else if len(all.digests) == maxRecords {
		return errFull
	}
	content := uint64(r.Time)
	mix := func(b []byte) {
		content = maphash.Comparable(seed, struct {
			earlier, bytes uint64
			null           bool
		}{content, maphash.Bytes(seed, b), b == nil})
	}
	mix(r.Key)
	mix(r.Value)
	for _, h := range r.Headers {
		mix(h.Key)
		mix(h.Value)
	}
	key := fnv.New64a()
	key.Write(r.Key)
	all.Next, all.digests = r.Offset+1, append(all.digests, digest{at, content, key.Sum64(), r.Key != nil, r.Value == nil})
	return nil
}

// Has reports whether there is a record at an offset.
func (all Records) Has(offset wire.Offset) bool {
	_, found := slices.BinarySearchFunc(all.digests, offset, func(d digest, at wire.Offset) int { return cmp.Compare(d.Offset, at) })
	return found
}

// Without returns the positions of the records that other covers and lacks.
func (all Records) Without(other Records) (only wire.ErasedRecords) {
	for _, d := range all.digests {
		if d.Offset < other.Next && !other.Has(d.Offset) {
			only = append(only, d.ErasedRecord)
		}
	}
	return only
}

// Differs reports whether either side lacks a record of the other.
func (all Records) Differs(other Records) bool {
	return len(all.Without(other))+len(other.Without(all)) > 0
}

// Cleanup says which records a copy may lack, or still have.
type Cleanup struct {
	Compacts bool
	Start    wire.Offset        // of the copy
	Expired  int64              // below Start, its retention explains the records up to this time, in ms
	Erased   wire.ErasedRecords // in either cluster
}

// Compare fills p from the offsets that both sides cover.
func (p *Page) Compare(source, copied Records, c Cleanup) {
	p.Next = min(source.Next, copied.Next)
	for a, b := source.digests, copied.digests; len(a)+len(b) > 0 && p.Difference == ""; {
		var d digest
		s, same := both, true
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].Offset < b[0].Offset:
			d, s, a = a[0], sourceOnly, a[1:]
		case len(a) == 0 || b[0].Offset < a[0].Offset:
			d, s, b = b[0], copyOnly, b[1:]
		default:
			d, same, a, b = a[0], a[0].content == b[0].content, a[1:], b[1:]
		}
		if d.Offset >= p.Next {
			return
		}
		p.note(d, s, same, c)
	}
}

func (p *Page) note(d digest, s side, same bool, c Cleanup) {
	compactable := c.Compacts && d.keyed
	switch {
	case !same:
		p.Difference = fmt.Sprintf("the records at offset %d differ", d.Offset)
	case s == both:
		p.Equal++
	case p.Promoted && d.Offset >= p.CopyEnd:
		p.Difference = fmt.Sprintf("the source has a record at offset %d, and the copy was promoted at %d", d.Offset, p.CopyEnd)
	case d.Offset < c.Start && min(d.Time, d.AppendTime) <= c.Expired, compactable && d.tombstone, c.Erased.Has(d.ErasedRecord):
		s = both
	case !compactable:
		p.Difference = s.describe(d.Offset)
	}
	if compactable {
		p.Keys = wire.Append8(wire.Append64(wire.Append64(p.Keys, d.key), d.Offset), s)
	}
}
