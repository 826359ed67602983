package keyindex

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var both = Spec{Keys: true, Headers: "trace,user"}

func header(name, value string) []wire.Header {
	return []wire.Header{{Key: []byte(name), Value: []byte(value)}}
}

func keyOf(n int) []byte { return fmt.Appendf(nil, "order-%08d", n) }

// batches returns n records, whose keys and traces are their offsets, in batches of 20.
func batches(t testing.TB, n, valueBytes int) (all []wire.Batch) {
	b, value := wire.NewBuilder(wire.BuilderOptions{Topic: 1}), make([]byte, valueBytes)
	for base := 0; base < n; base += 20 {
		for i := base; i < base+20; i++ {
			b.Add(1, keyOf(i), value, header("trace", fmt.Sprint(i)))
		}
		buf, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		batch := wire.Batch(bytes.Clone(buf.B))
		buf.Release()
		batch.Stamp(wire.Offset(base), 1, 1, false)
		all = append(all, batch)
	}
	return all
}

// build returns an index with a chunk for every perChunk batches.
func build(spec Spec, log []wire.Batch, blockBytes int64, perChunk int) (index []byte) {
	var b Builder
	for part := range slices.Chunk(log, perChunk) {
		last := b.Span()
		b.Reset(spec, blockBytes, last.To, last.Pos+last.Len)
		for _, batch := range part {
			b.Add(batch)
		}
		chunk, _ := b.Finish()
		index = append(index, chunk...)
	}
	return index
}

func merge(spec Spec, index []byte) ([]byte, error) {
	var b Builder
	b.Reset(spec, 1, 0, 0)
	for at, r := int64(0), bytes.NewReader(index); at == 0 || at < r.Size(); {
		c, err := ReadChunk(r, at, b.Span().To)
		if err == nil {
			at, err = c.End(), b.Merge(r, c)
		}
		if err != nil {
			return nil, err
		}
	}
	chunk, _ := b.Finish()
	return chunk, nil
}

func omits(c Candidates, at int) bool {
	s := c.Next(wire.Offset(at))
	return wire.Offset(at) < c.End && (s == nil || s.From > wire.Offset(at))
}

func TestEveryTermIsFound(t *testing.T) {
	testenv.Medium(t)
	const n = 3000
	for _, valueBytes := range []int{0, 500} {
		log := batches(t, n, valueBytes)
		small := build(both, log, 2000, 7)
		merged, err := merge(both, small)
		if err != nil {
			t.Fatal(err)
		}
		for name, index := range map[string][]byte{"small": small, "merged": merged, "one block": build(both, log, 1<<30, n)} {
			for i := range n {
				trace := header("trace", fmt.Sprint(i))
				f := []wire.Filter{{Key: keyOf(i)}, {Headers: trace}, {Key: keyOf(i), Headers: trace}}[i%3]
				c, err := Query(bytes.NewReader(index), 0, n, &f, wire.Offset(i/2))
				if err != nil || c.End != n || omits(c, i) {
					t.Fatalf("%s, record %d: got %+v, %v", name, i, c, err)
				}
			}
		}
	}
}

func TestSizeAndSelectivity(t *testing.T) {
	const n, queries = 60_000, 500
	for _, valueBytes := range []int{20, 100, 400} {
		log := batches(t, n, valueBytes)
		index, size := build(Spec{Keys: true}, log, maxBlockBytes, n), len(slices.Concat(log...))
		if 100*len(index) > 3*size {
			t.Errorf("values of %d bytes: an index of %d bytes for %d, want at most 3 %%", valueBytes, len(index), size)
		}
		var read int64
		for i := range queries {
			c, _ := Query(bytes.NewReader(index), 0, n, &wire.Filter{Key: keyOf(n + i)}, 0)
			for _, s := range c.Spans {
				read += s.Len
			}
		}
		if share := float64(read) / queries / float64(size); share > 0.01 {
			t.Errorf("values of %d bytes: an absent key reads %.4f of the log, want at most 0.01", valueBytes, share)
		}
	}
}

func TestUnindexedTermsRuleNothingOut(t *testing.T) {
	index := build(Spec{Headers: "trace"}, batches(t, 100, 1), 1, 2)
	for name, f := range map[string]wire.Filter{
		"key": {Key: []byte("x")}, "other header": {Headers: header("user", "x")}, "name only": {Headers: []wire.Header{{Key: []byte("trace")}}},
	} {
		if c, err := Query(bytes.NewReader(index), 0, 100, &f, 50); err != nil || c.End != 50 {
			t.Errorf("%s: got %+v, %v; want candidates that end at 50", name, c, err)
		}
	}
}

func TestUndecodableBatchIsAlwaysACandidate(t *testing.T) {
	log := batches(t, 100, 100)
	log[2][wire.HeaderSize] = 0xff
	index, err := merge(both, build(both, log, 1, 2))
	c, _ := Query(bytes.NewReader(index), 0, 100, &wire.Filter{Key: []byte("any")}, 0)
	want := []Span{{40, 60, int64(len(log[0]) + len(log[1])), int64(len(log[2]))}}
	if err != nil || !slices.Equal(c.Spans, want) {
		t.Fatalf("got %v, %v; want %v", c.Spans, err, want)
	}
}

func TestDamageIsDetected(t *testing.T) {
	index := build(both, batches(t, 100, 10), 1, 2)
	for at := range index {
		flipped := bytes.Clone(index)
		flipped[at] ^= 1 << (at % 8)
		for _, bad := range [][]byte{flipped, index[:at]} {
			c, err := Query(bytes.NewReader(bad), 0, 100, &wire.Filter{Key: keyOf(at % 100)}, 0)
			if !errors.Is(err, wire.ErrCorrupt) || omits(c, at%100) {
				t.Fatalf("damage at byte %d: got %+v, %v", at, c, err)
			}
		}
	}
}

// A changed hash would make stored indexes hide records.
func TestHashIsFrozen(t *testing.T) {
	got := [2]uint32{hash(keyField, []byte("o-17")), hash(headerField(1), nil)}
	if want := [2]uint32{0x652c41d8, 0x37254681}; got != want {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func TestRiceRoundTrip(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for k := range uint(maxRiceBits + 1) {
		var w riceWriter
		values := make([]uint64, 200)
		for i := range values {
			values[i] = rnd.Uint64N(1 << rnd.UintN(k+10))
			w.write(values[i], k)
		}
		w.flush()
		r := riceReader{in: w.out}
		for i, want := range values {
			if got, ok := r.read(k); !ok || got != want {
				t.Fatalf("k=%d, value %d: got %d, %t; want %d", k, i, got, ok, want)
			}
		}
		if got, ok := r.read(k); ok {
			t.Fatalf("k=%d: read %d from the padding", k, got)
		}
	}
}

func BenchmarkBuild(b *testing.B) {
	log := batches(b, fullTerms, 80)
	var x Builder
	for b.Loop() {
		x.Reset(Spec{Keys: true}, maxBlockBytes, 0, 0)
		for _, batch := range log {
			x.Add(batch)
		}
		x.Finish()
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/fullTerms, "ns/record")
}
