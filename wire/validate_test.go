package wire

import (
	"slices"
	"testing"
)

// checkValidate fails unless Validate accepts exactly what a Decoder reads with
// no record newer than MaxTime.
func checkValidate(t *testing.T, b Batch) {
	var d Decoder
	records, err := collect(&d, b)
	want := err == nil && !slices.ContainsFunc(records, func(r Record) bool { return r.Time > b.MaxTime() })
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
