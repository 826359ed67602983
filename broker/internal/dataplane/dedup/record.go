package dedup

import (
	"bytes"
	"hash/maphash"
	"math/bits"

	"github.com/teralog/teralog/wire"
)

// seed is random, so that no producer can choose ids that collide. No result depends on it.
var seed = maphash.MakeSeed()

// A record is one that has an id. Its bytes belong to its batch or to the decoder that has read it.
type record struct {
	delta          int32 // from its batch's first offset
	index          int32 // among the batch's records
	id, key, value []byte
}

// A fingerprint is what the index needs of a record.
type fingerprint struct {
	id, content uint64 // hashes; that of the content covers the id
	delta       int32
}

// appendRecords appends those records of a verified batch whose last header of a name is not empty.
func appendRecords(dst []record, b wire.Batch, d *wire.Decoder, header string) ([]record, error) {
	var index int32
	err := b.Records(d, func(r *wire.Record) error {
		var id []byte
		for _, h := range r.Headers {
			if string(h.Key) == header {
				id = h.Value
			}
		}
		if len(id) > 0 {
			dst = append(dst, record{int32(r.Offset - b.BaseOffset()), index, id, r.Key, r.Value})
		}
		index++
		return nil
	})
	return dst, err
}

func (r *record) fingerprint() fingerprint {
	id := hash(r.id)
	return fingerprint{id, id ^ bits.RotateLeft64(hash(r.key), 21) ^ bits.RotateLeft64(hash(r.value), 42), r.delta}
}

func hash(field []byte) uint64 {
	if field == nil {
		return 0
	}
	return maphash.Bytes(seed, field)
}

// repeats reports whether r has the id, key and value of another. Null differs from empty.
func (r *record) repeats(other *record) bool {
	same := func(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
	return same(r.id, other.id) && same(r.key, other.key) && same(r.value, other.value)
}
