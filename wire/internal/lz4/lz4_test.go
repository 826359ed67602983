package lz4

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

// content is what the frames in testdata hold. The reference lz4 program wrote
// them: plain with -B4 --no-frame-crc, checksums with -9 -B7 -BX
// --content-size, linked with -B4 -BD.
func content() (b []byte) {
	for i := range 300 {
		b = fmt.Appendf(b, "line %d %s\n", i*i, strings.Repeat("a", 2*i))
	}
	return b
}

func frame(t testing.TB, name string) []byte {
	b, err := os.ReadFile("testdata/" + name + ".lz4")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestDecode(t *testing.T) {
	want := content()
	for _, name := range []string{"plain", "checksums"} {
		src, dst := frame(t, name), make([]byte, len(want))
		if n, err := Decode(dst, src); err != nil || !bytes.Equal(dst[:n], want) {
			t.Fatalf("%s: %d bytes, %v", name, n, err)
		}
		if _, err := Decode(dst[1:], src); err != io.ErrShortBuffer {
			t.Errorf("%s into a short buffer: %v", name, err)
		}
		if _, err := Decode(dst, append(src, 0)); err == nil {
			t.Errorf("%s: accepted a trailing byte", name)
		}
		for n := range src {
			if _, err := Decode(dst, src[:n]); err == nil {
				t.Fatalf("%s: accepted the first %d bytes", name, n)
			}
		}
	}
	if _, err := Decode(want, frame(t, "linked")); err != errOptions {
		t.Errorf("linked blocks: %v", err)
	}
}

func TestChecksumsCoverEveryByte(t *testing.T) {
	src, dst := frame(t, "checksums"), content()
	for i := range src {
		src[i] ^= 1
		if _, err := Decode(dst, src); err == nil {
			t.Fatalf("accepted a change of byte %d", i)
		}
		src[i] ^= 1
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(frame(f, "plain"))
	f.Add(frame(f, "checksums"))
	f.Fuzz(func(t *testing.T, src []byte) {
		zeros := make([]byte, 1<<17)
		n, err := Decode(zeros, src)
		if err != nil {
			return
		}
		ones := bytes.Repeat([]byte{0xff}, n)
		if _, err := Decode(ones, src); err != nil || !bytes.Equal(ones, zeros[:n]) {
			t.Fatalf("the result depends on the buffer: %v", err)
		}
	})
}

// BenchmarkDecode expands 256 KiB of generated JSON orders, compressed as franz-go does it.
func BenchmarkDecode(b *testing.B) {
	src, dst := frame(b, "orders"), make([]byte, 1<<19)
	for b.Loop() {
		n, err := Decode(dst, src)
		if err != nil {
			b.Fatal(err)
		}
		b.SetBytes(int64(n))
	}
}
