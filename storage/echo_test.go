package storage

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/wire"
)

// TestEcho: the same range is read from its file once, and no other is taken for it.
func TestEcho(t *testing.T) {
	fs := NewMemFS(1)
	l := newTestLog(t, fs, Options{})
	const size = maxEcho / 2
	for i := range 3 {
		mustAppend(t, l, 1, maker{mark: i}.sized(t, size))
	}
	f := func(from, to wire.Offset, wantReads int) {
		t.Helper()
		want := mustContents(t, l.View())[from*size : to*size]
		r, err := l.View().Find(from, to, len(want))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Done()
		got, before := make([]byte, r.Len), fs.Count(OpRead)
		if !r.ReadNow(got) || !bytes.Equal(got, want) {
			t.Fatalf("offsets %d to %d are not the log's", from, to)
		}
		if reads := fs.Count(OpRead) - before; reads != wantReads {
			t.Fatalf("offsets %d to %d took %d reads, want %d", from, to, reads, wantReads)
		}
		clear(got) // it is the caller's
	}

	f(0, 1, 1)
	f(0, 1, 0)
	f(1, 2, 1) // another place
	f(1, 3, 1) // another length
	f(0, 3, 1) // too long to be kept
	f(0, 3, 1)
	f(1, 3, 0)

	// Other bytes in the same place.
	if err := l.Truncate(2); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, 1, maker{mark: 7}.sized(t, size))
	f(1, 3, 1)

	// In use by somebody else.
	l.home.files.echo.mu.Lock()
	f(1, 3, 1)
}
