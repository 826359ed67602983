package keyindex

import (
	"io"
	"math/bits"
	"slices"

	"github.com/teralog/teralog/wire"
)

const (
	// A chunk is full at either limit, which bounds the memory of a Builder.
	fullTerms = 256 << 10
	fullBytes = 64 << 20
	// maxTerms is where even a single batch is given up on.
	maxTerms = 4 * fullTerms

	maxBlockBytes = 64 << 10
	bucketTerms   = 1024 // at most, on average

	// With a selectivity of n bits, a query reads one block in 2^n in vain, and a term takes
	// n+termOverheadBits. It is as high as sizePerMille of the log's bytes allows.
	minSelectivity, maxSelectivity = 7, 16
	termOverheadBits               = 2
	sizePerMille                   = 29
)

// Full reports whether so many terms, in so many bytes of log, fill a chunk.
func Full(terms int, logBytes int64) bool { return terms >= fullTerms || logBytes >= fullBytes }

// BlockBytes returns the size of the blocks for segments of a given size.
func BlockBytes(segmentBytes int64) int64 { return min(max(segmentBytes/64, 1), maxBlockBytes) }

// A Builder makes one chunk after another, and keeps its memory of a few MiB in between.
// Each begins with Reset. It belongs to one goroutine.
type Builder struct {
	head       Chunk
	table      table // hashBits is how many leading bits of the terms' hashes are known
	names      []string
	blockBytes int64
	terms      []term
	spare      []term // for sorting
	records    [64]wire.Entry
	decoder    wire.Decoder
	codes, out []byte
}

// A term is a hash in the upper half, and the number of a block in the lower.
type term uint64

func newTerm(hash uint32, block int) term { return term(hash)<<32 | term(block) }
func (t term) hash() uint32               { return uint32(t >> 32) }
func (t term) block() int                 { return int(uint32(t)) }

// Reset begins a chunk at the batch with base offset from, at byte pos of its file.
func (b *Builder) Reset(spec Spec, blockBytes int64, from wire.Offset, pos int64) {
	b.head = Chunk{From: from, To: from, Pos: pos}
	b.table = table{spec: spec, hashBits: 32, blocks: b.table.blocks[:0], buckets: b.table.buckets[:0]}
	b.names, b.blockBytes, b.terms = spec.names(), blockBytes, b.terms[:0]
}

// Span returns what has been added.
func (b *Builder) Span() Span { return b.head.Span }

// Full reports whether the chunk should end.
func (b *Builder) Full() bool { return Full(len(b.terms), b.head.Len) }

// Add takes the next batch of the log, which is verified.
func (b *Builder) Add(batch wire.Batch) {
	k := b.extend(batch.NextOffset(), int64(len(batch)))
	b.head.LastLen, b.head.LastCRC = int64(len(batch)), batch.HeaderCRC()
	if batch.Control() || batch.Count() == 0 {
		return
	}
	defer b.decoder.Release()
	before := len(b.terms)
	err := b.decoder.Open(batch)
	for err == nil && len(b.terms) < maxTerms {
		var n int
		b.decoder.Forget()
		n, err = b.decoder.Read(b.records[:])
		b.addRecords(b.records[:n])
	}
	if err != io.EOF {
		b.terms, k.opaque = b.terms[:before], true
	}
}

// AddUnreadable takes the next bytes of the log, which end at offset to. Every query gets them.
func (b *Builder) AddUnreadable(to wire.Offset, bytes int64) {
	b.extend(to, bytes).opaque = true
}

// extend adds bytes of the log to the last block or a new one, and returns that.
func (b *Builder) extend(to wire.Offset, bytes int64) *block {
	t := &b.table
	if n := len(t.blocks); n == 0 || t.blocks[n-1].bytes >= b.blockBytes {
		t.blocks = append(t.blocks, block{})
	}
	k := &t.blocks[len(t.blocks)-1]
	k.offsets += to - b.head.To
	k.bytes += bytes
	b.head.To = to
	b.head.Len += bytes
	return k
}

func (b *Builder) addRecords(records []wire.Entry) {
	block := len(b.table.blocks) - 1
	for i := range records {
		r := &records[i]
		if b.table.spec.Keys && r.Key != nil {
			b.terms = append(b.terms, newTerm(hash(keyField, r.Key), block))
		}
		for n, name := range b.names {
			for _, h := range r.Headers {
				if string(h.Key) == name && h.Value != nil {
					b.terms = append(b.terms, newTerm(hash(headerField(n), h.Value), block))
				}
			}
		}
	}
}

// Merge takes the next part of the log from its stored chunk, without reading the log.
func (b *Builder) Merge(r io.ReaderAt, c *Chunk) error {
	t, err := c.readTable(r)
	if err != nil {
		return err
	}
	if t.spec != b.table.spec || c.From != b.head.To {
		return damaged(c.at)
	}
	first, blocks := len(b.table.blocks), uint64(len(t.blocks))
	for i := range t.buckets {
		err := t.eachValue(r, i, func(value uint64) bool {
			b.terms = append(b.terms, newTerm(uint32(value/blocks)<<(32-t.hashBits), first+int(value%blocks)))
			return true
		})
		if err != nil {
			return err
		}
	}
	if c.Terms > 0 {
		b.table.hashBits = min(b.table.hashBits, t.hashBits)
	}
	b.table.blocks = append(b.table.blocks, t.blocks...)
	b.head.To, b.head.LastLen, b.head.LastCRC = c.To, c.LastLen, c.LastCRC
	b.head.Len += c.Len
	return nil
}

// Finish returns the chunk, which must not be empty, and its number of terms. The bytes are
// valid until the next call.
func (b *Builder) Finish() (_ []byte, terms int) {
	t := &b.table
	t.hashBits = min(t.hashBits, hashBits(len(b.terms), len(t.blocks), b.head.Len))
	b.sortTerms()
	t.bucketBits = min(uint(bits.Len(uint(len(b.terms)/bucketTerms))), t.hashBits)
	meanGap := uint64(len(t.blocks)) << t.hashBits / uint64(max(len(b.terms), 1))
	t.riceBits = min(log2(meanGap), maxRiceBits)
	b.encodeBuckets()

	b.out = t.append(append(b.out[:0], make([]byte, headBytes)...))
	c := &b.head
	c.tableBytes, c.tableCRC = int64(len(b.out)-headBytes), checksum(b.out[headBytes:])
	c.Terms, c.bucketBytes = len(b.terms), int64(len(b.codes))
	c.encode(b.out)
	b.out = append(b.out, b.codes...)
	return b.out, c.Terms
}

// hashBits returns how many bits of each hash to store. Sparse terms get as many as the log's
// bytes can pay for, since a merge with denser chunks keeps only the shortest hashes.
func hashBits(terms, blocks int, logBytes int64) uint {
	const denseBlockBits = 9 // of the number of terms in a block of small records
	perBlock := log2(uint64(terms / blocks))
	affordable := logBytes*8*sizePerMille/1000/int64(max(terms, 1)) - termOverheadBits
	return min(perBlock+uint(max(affordable, minSelectivity)), max(perBlock, denseBlockBits)+maxSelectivity, 32)
}

// log2 rounds down, and is 0 for 0.
func log2(n uint64) uint { return uint(bits.Len64(n|1)) - 1 }

// sortTerms shortens the hashes, sorts the terms and drops repeats. A radix sort is several times
// faster here than comparisons. It is stable, so it needs to order blocks only after a Merge.
func (b *Builder) sortTerms() {
	const maxDigitBits = 13
	dropped := 32 - b.table.hashBits
	for i, t := range b.terms {
		b.terms[i] = newTerm(t.hash()>>dropped<<dropped, t.block())
	}
	b.spare = slices.Grow(b.spare[:0], len(b.terms))[:len(b.terms)]
	for shift := 32 + dropped; shift < 64; shift += maxDigitBits {
		var starts [1 << maxDigitBits]uint32
		for _, t := range b.terms {
			starts[t>>(shift&63)%term(len(starts))]++
		}
		var sum uint32
		for digit, n := range &starts {
			starts[digit] = sum
			sum += n
		}
		for _, t := range b.terms {
			at := &starts[t>>(shift&63)%term(len(starts))]
			b.spare[*at] = t
			*at++
		}
		b.terms, b.spare = b.spare, b.terms
	}
	if !slices.IsSorted(b.terms) {
		slices.Sort(b.terms)
	}
	b.terms = slices.Compact(b.terms)
}

func (b *Builder) encodeBuckets() {
	t, rest := &b.table, b.terms
	w := riceWriter{out: b.codes[:0]}
	for i := range 1 << t.bucketBits {
		start, last, n := len(w.out), t.lowest(i), 0
		for ; n < len(rest) && t.bucketOf(rest[n].hash()) == i; n++ {
			value := t.value(rest[n].hash(), rest[n].block())
			w.write(value-last, t.riceBits)
			last = value
		}
		w.flush()
		t.buckets = append(t.buckets, bucket{terms: uint64(n), bytes: int64(len(w.out) - start), crc: checksum(w.out[start:])})
		rest = rest[n:]
	}
	b.codes = w.out
}
