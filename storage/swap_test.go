package storage

import (
	"bytes"
	"errors"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// swapLog returns a log with one batch in each of five segments.
func swapLog(t *testing.T, m *vfs.MemFS) (*Log, Point) {
	l := newTestLog(t, m, Options{SegmentBytes: 4096})
	for i := range 5 {
		mustAppend(t, l, 1, maker{mark: i, value: 3000}.batch(t))
	}
	return l, mustPoint(t, l)
}

// otherBatches prepares new contents for [from, to).
func otherBatches(t *testing.T, l *Log, from, to wire.Offset) *Rewrite {
	w, err := l.View().Rewrite(from, to)
	noError(t, err)
	for w.Next() < to {
		b := maker{mark: 9, value: 3000}.batch(t)
		b.Stamp(w.Next(), 0, 1, false)
		noError(t, w.Append(b))
	}
	noError(t, w.Finish())
	return w
}

func TestSwapCrash(t *testing.T) {
	m := vfs.NewMemFS(1)
	l, p := swapLog(t, m)
	view, old := l.View(), mustContents(t, l.View())
	held, err := view.Find(1, 2, 1)
	noError(t, err)
	w := otherBatches(t, l, 1, 4)
	var disks []*vfs.MemFS
	m.AfterOp(func(op vfs.Op) {
		if op.Changes() {
			for _, disk := range m.Crashes(24) {
				disks = append(disks, disk)
			}
		}
	})
	noError(t, l.Swap(w))
	m.AfterOp(nil)
	w.Close()
	swapped := mustContents(t, l.View())
	if bytes.Equal(swapped, old) || !bytes.Equal(mustContents(t, view), swapped) {
		t.Fatal("old and new views must both read the new segment")
	}
	noError(t, held.Check())
	held.Done()
	for i, disk := range disks {
		disk.StopAfter(1 + i%12) // recovery is interrupted too
		openLog(disk, logDir, "orders", orders3, l.o, openState{Point: &p}, at(1))
		got := mustContents(t, reopen(t, disk.Crash(vfs.CrashAny), l.o, &p).View())
		if !bytes.Equal(got, swapped) && (!bytes.Equal(got, old) || i == len(disks)-1) {
			t.Fatalf("crash %d of %d left neither the old log nor the new", i, len(disks))
		}
	}
}

func TestSwapFillsMissingSegment(t *testing.T) {
	for base := range wire.Offset(4) {
		m := vfs.NewMemFS(1)
		l, p := swapLog(t, m)
		noError(t, m.Remove(logName(base)))
		l = reopen(t, m, l.o, &p)
		view := l.View()
		w := otherBatches(t, l, base, base+1)
		noError(t, l.Swap(w))
		w.Close()
		mustContents(t, view)
		mustContents(t, reopen(t, m.Crash(vfs.CrashNone), l.o, &p).View())
	}
}

func TestSwapStale(t *testing.T) {
	for name, change := range map[string]func(*Log) error{
		"trim":     func(l *Log) error { return l.Trim(2) },
		"truncate": func(l *Log) error { return l.Truncate(2) },
		"swap":     func(l *Log) error { return l.Swap(otherBatches(t, l, 2, 3)) },
	} {
		m := vfs.NewMemFS(1)
		l, _ := swapLog(t, m)
		w := otherBatches(t, l, 1, 3)
		noError(t, change(l))
		if err := l.Swap(w); !errors.Is(err, ErrStale) {
			t.Errorf("after a %s: %v", name, err)
		}
		w.Close()
		if _, err := m.Stat(w.name(logSuffix)); !notExist(err) {
			t.Errorf("after a %s the temporary file stays: %v", name, err)
		}
	}
}
