package wire

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// checkValidate fails unless Validate accepts exactly what a Decoder reads with
// no record newer than MaxTime, and no time that overflows.
func checkValidate(t *testing.T, b Batch) {
	var d Decoder
	records, err := collect(&d, b)
	want := err == nil && !slices.ContainsFunc(records, func(r Record) bool { return r.Time > b.MaxTime() || sumOverflows(b.BaseTime(), r.Time-b.BaseTime()) })
	if got := b.Validate(&d); (got == nil) != want {
		t.Fatalf("%x: Validate: %v; Decoder: %v", b[HeaderSize:], got, err)
	}
}

func TestValidateAgreesWithDecoder(t *testing.T) {
	good := sample(t, BuilderOptions{})
	for at := HeaderSize; at < len(good); at++ {
		for _, v := range []byte{0, 1, 2, 3, 0x7e, 0x80, 0xff, good[at]} {
			checkValidate(t, edit(good, func(b Batch) { b[at] = v }))
		}
	}
	for _, c := range []Codec{None, Gzip, Snappy, Zstd} {
		b := sample(t, BuilderOptions{Codec: c})
		checkValidate(t, b)
		checkValidate(t, edit(b, put64(atMaxTime, uint64(b.MaxTime()-1))))
	}
}

// Whatever the fast scan accepts, the general one reads alike.
func TestSmallRecordScan(t *testing.T) {
	random, accepted := rand.New(rand.NewPCG(1, 1)), 0
	values := []byte{0, 0, 0, 0, 0, 1, 1, 2, 2, 3, 4, 0x80, 0x81, 0x82}
	buf := make([]byte, 20)
	for range 200_000 {
		p := buf[:1+random.IntN(len(buf))]
		for i := range p {
			p[i] = values[random.IntN(len(values))]
		}
		p[0] |= byte(random.IntN(32))
		if time, offset, end := scanSmallRecord(p, 0); end != malformed {
			accepted++
			if wantTime, wantOffset, wantEnd := scanRecord(p, 0); time != wantTime || offset != wantOffset || end != wantEnd {
				t.Fatalf("%x: got %d, %d, %d; want %d, %d, %d", p, time, offset, end, wantTime, wantOffset, wantEnd)
			}
		}
	}
	if accepted < 100 {
		t.Fatalf("only %d records were accepted", accepted)
	}
}

func FuzzValidate(f *testing.F) {
	good := sample(f, BuilderOptions{})
	f.Add([]byte(good[HeaderSize:]), uint8(good.Count()))
	f.Add([]byte("\x0e\x00\x80\x00\x00\x01\x01\x00"), uint8(1)) // a padded varint
	f.Add([]byte("\x0e\x00\x00\x00\x81\x00\x01\x00"), uint8(1))
	f.Add([]byte("\x10\x00\x80\x80\x00\x00\x01\x01\x00"), uint8(1))
	f.Fuzz(func(t *testing.T, section []byte, count uint8) {
		checkValidate(t, edit(slices.Concat(good[:HeaderSize], section), put32(atRecordCount, uint32(count))))
	})
}

func BenchmarkValidate(b *testing.B) {
	builder := NewBuilder(BuilderOptions{Topic: 1024})
	for range 140 {
		if ok, err := builder.Add(1700000000000, nil, make([]byte, 100), nil); !ok || err != nil {
			b.Fatal(ok, err)
		}
	}
	buf, err := builder.Build()
	if err != nil {
		b.Fatal(err)
	}
	defer buf.Release()
	b.SetBytes(int64(len(buf.B)))
	var d Decoder
	for b.Loop() {
		if err := Batch(buf.B).Validate(&d); err != nil {
			b.Fatal(err)
		}
	}
}
