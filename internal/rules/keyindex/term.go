package keyindex

import (
	"hash/crc32"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// A Spec says what is indexed. The zero Spec indexes nothing.
type Spec struct {
	Keys    bool
	Headers string // names, separated by commas
}

// IsZero reports whether s indexes nothing.
func (s Spec) IsZero() bool { return s == Spec{} }

// Serves reports whether an index of s narrows the search for f.
func (s Spec) Serves(f *wire.Filter) bool { return len(s.hashes(f)) > 0 }

func (s Spec) names() []string {
	return strings.FieldsFunc(s.Headers, func(r rune) bool { return r == ',' })
}

// hashes returns those of the terms of f that s indexes.
func (s Spec) hashes(f *wire.Filter) (all []uint32) {
	if s.Keys && f.Key != nil {
		all = append(all, hash(keyField, f.Key))
	}
	for _, h := range f.Headers {
		if i := slices.Index(s.names(), string(h.Key)); i >= 0 && h.Value != nil {
			all = append(all, hash(headerField(i), h.Value))
		}
	}
	return all
}

// A field tells a term from an equal one elsewhere in the record.
type field uint32

const keyField field = 0

func headerField(positionInSpec int) field { return field(positionInSpec+1) * 0x9e3779b9 }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// hash is part of the format. Only its leading bits are stored, and those of a bare CRC
// would collide in patterns among keys that count up.
func hash(f field, term []byte) uint32 {
	h := (checksum(term) + uint32(f)) * 0x85ebca6b
	return (h ^ h>>15) * 0xc2b2ae35
}
