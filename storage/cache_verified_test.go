package storage

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// TestColdReads damages a batch on the disk of a log that was written here and
// has left memory, and reads on from before it in ranges so small that each is in
// memory by the reads of the one before: none goes out unread.
func TestColdReads(t *testing.T) {
	const batches, size, hit = 64, 3000, 20
	dir := t.TempDir()
	o := Options{SegmentBytes: batches / 2 * size}
	l, err := createLog(vfs.OS(), dir, "orders", orders3, o, nil, at(1))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i := range batches {
		mustAppend(t, l, int64(i), maker{mark: i}.sized(t, size))
	}
	if _, err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	v := l.View()
	read := func(from wire.Offset, maxBytes int) (next wire.Offset, checked bool, err error) {
		t.Helper()
		r, err := v.Find(from, v.End(), maxBytes)
		if err != nil {
			return from, false, err
		}
		defer r.Done()
		if !r.Sound() {
			return r.Next, true, r.Check()
		}
		return r.Next, false, nil
	}
	for from := wire.Offset(0); from < v.End(); {
		next, checked, err := read(from, 2*size)
		if checked || err != nil {
			t.Fatalf("offset %d, just written: checked %v, %v", from, checked, err)
		}
		from = next
	}

	drop := func(hurt bool) {
		t.Helper()
		f, err := vfs.OS().Open(segmentName(dir, 0, logSuffix), vfs.ReadWrite)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if hurt {
			_, err = f.WriteAt([]byte("!"), hit*size+1000)
		}
		if err != nil {
			t.Fatal(err)
		}
		evict(t, f.(vfs.CachedFile), batches/2*size)
	}
	drop(true)
	for from := wire.Offset(10); from < hit; {
		next, checked, err := read(from, 1)
		if !checked || err != nil {
			t.Fatalf("offset %d, cold: checked %v, %v", from, checked, err)
		}
		from = next
	}
	var bad *CorruptRange
	if _, _, err := read(hit, 1); !errors.As(err, &bad) || bad.From != hit || !strings.Contains(bad.Error(), "damaged") {
		t.Fatalf("the damaged batch: %v", err)
	}
	if _, checked, err := read(10, (hit-11)*size); checked || err != nil {
		t.Fatalf("read again: checked %v, %v", checked, err)
	}
	drop(false)
	if _, checked, err := read(15, size); !checked || err != nil {
		t.Fatalf("left memory again: checked %v, %v", checked, err)
	}
	if _, checked, err := read(batches-1, 1); checked || err != nil {
		t.Fatalf("the newest batch: checked %v, %v", checked, err)
	}
}

// TestVerifiedAfterRestart has a log opened that others wrote: what is read first is
// checked, in memory or not, what is appended is not.
func TestVerifiedAfterRestart(t *testing.T) {
	dir := t.TempDir()
	l, err := createLog(vfs.OS(), dir, "orders", orders3, Options{SegmentBytes: 3 * 3000}, nil, at(1))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 8 {
		mustAppend(t, l, int64(i), maker{mark: i}.sized(t, 3000))
	}
	end := closeLog(t, l)
	l, err = openLog(vfs.OS(), dir, "orders", orders3, Options{SegmentBytes: 3 * 3000}, openState{Point: &end.Point, Clean: &end}, at(1))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	mustAppend(t, l, 9, maker{mark: 9}.sized(t, 3000))
	for round, want := range []string{"CCC CCC CC.", "... ... ..."} {
		got := ""
		for at := range wire.Offset(9) {
			r, err := l.View().Find(at, l.View().End(), 1)
			if err != nil {
				t.Fatal(err)
			}
			if r.Sound() {
				got += "."
			} else if got += "C"; r.Check() != nil {
				t.Fatalf("offset %d is damaged", at)
			}
			r.Done()
		}
		if want = strings.ReplaceAll(want, " ", ""); got != want {
			t.Errorf("round %d: %s, want %s", round, got, want)
		}
	}
}

// TestReadNow: the bytes of the active segment are at hand if this process wrote
// or verified them and they are in memory.
func TestReadNow(t *testing.T) {
	needPageCache(t)
	dir := t.TempDir()
	o := Options{SegmentBytes: 5 * 3000}
	l, err := createLog(vfs.OS(), dir, "orders", orders3, o, nil, at(1))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 8 {
		mustAppend(t, l, int64(i), maker{mark: i}.sized(t, 3000))
	}
	f := func(what string, want string) {
		t.Helper()
		got, all := "", mustContents(t, l.View())
		for at := range l.View().End() {
			r, err := l.View().Find(at, l.View().End(), 1)
			if err != nil {
				t.Fatal(err)
			}
			p := make([]byte, r.Len)
			switch {
			case !r.ReadNow(p):
				got += "-"
			case bytes.Equal(p, all[at*3000:][:3000]):
				got += "+"
			default:
				got += "!"
			}
			r.Done()
		}
		if got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	f("written", "-----+++")
	end := closeLog(t, l)
	if l, err = openLog(vfs.OS(), dir, "orders", orders3, o, openState{Point: &end.Point, Clean: &end}, at(1)); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f("opened", "--------")
	mustAppend(t, l, 9, maker{mark: 9}.sized(t, 3000))
	f("appended to", "--------+")
	evict(t, l.file.(vfs.CachedFile), 9000)
	r, err := l.View().Find(8, 9, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Done()
	p := make([]byte, r.Len)
	if !r.ReadNow(p) || wire.Batch(p).Verify() != nil {
		t.Error("a small batch that was just written is not read from memory")
	}
	l.active.copies = pagecache.Tail{}
	if r.ReadNow(p) {
		t.Error("read from the disk")
	}
}

// TestBroughtBack: pages left in two places of a file that was written here. A read of the
// first, which the kernel goes on behind, brings back the second one's, and yet
// they do not go out unread.
func TestBroughtBack(t *testing.T) {
	testenv.Sequential(t)
	const batch, second = 1 << 20, pagecache.EvictionMargin>>20 + 4
	fs := vfs.NewMemFS(1)
	fs.KeepCache()
	l := newTestLog(t, fs, Options{})
	for i := range 30 {
		mustAppend(t, l, 5, maker{mark: i}.sized(t, batch))
	}
	mustFlush(t, l)
	f, err := fs.Open(segmentName(logDir, 0, logSuffix), vfs.Read)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	v := l.View()
	sound := func(i int, check bool) bool {
		t.Helper()
		r, err := v.Find(wire.Offset(i), v.End(), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Done()
		ok := r.Sound()
		if check {
			if err := r.Check(); err != nil {
				t.Fatal(err)
			}
		}
		return ok
	}
	for _, i := range []int64{0, second} {
		if err := f.DropCache(i*batch, batch); err != nil {
			t.Fatal(err)
		}
	}
	if sound(0, true) || !sound(second+5, false) {
		t.Fatal("what left memory first is sound, or what is far from it is not")
	}
	if sound(second-4, true) {
		t.Fatal("what is near pages that left is sound")
	}
	if _, err := f.ReadAt(make([]byte, batch), second*batch); err != nil {
		t.Fatal(err)
	}
	if sound(second, false) {
		t.Fatal("what was brought back is sound")
	}
}
