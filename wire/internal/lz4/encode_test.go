package lz4

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func roundTrip(t *testing.T, src []byte) (size int) {
	t.Helper()
	room := make([]byte, len(src)+len(src)/128+32)
	frame, got := Append(room[:0], src), make([]byte, len(src))
	if n, err := Decode(got, frame); err != nil || n != len(src) || !bytes.Equal(got, src) || &frame[0] != &room[0] {
		t.Fatalf("%d bytes came back as %d from a frame of %d: %v", len(src), n, len(frame), err)
	}
	return len(frame)
}

func TestAppend(t *testing.T) {
	noise := make([]byte, 3*encodedBlock)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for _, src := range [][]byte{make([]byte, len(noise)), noise, slices.Concat(noise[:300], noise[:300], content(), noise)} {
		for n := range 700 {
			roundTrip(t, src[:n])
		}
		for n := range 2 * matchMargin {
			roundTrip(t, src[:2*encodedBlock-matchMargin+n])
		}
	}
	if got, reference := roundTrip(t, content()), len(frame(t, "plain")); got > reference*11/10 {
		t.Errorf("%d bytes, and %d by the reference program", got, reference)
	}
}

func FuzzAppend(f *testing.F) {
	f.Add(content()[:500])
	f.Fuzz(func(t *testing.T, src []byte) { roundTrip(t, src) })
}

func BenchmarkAppend(b *testing.B) {
	src := content()
	dst := make([]byte, 0, 2*len(src))
	b.SetBytes(int64(len(src)))
	for b.Loop() {
		Append(dst, src)
	}
}
