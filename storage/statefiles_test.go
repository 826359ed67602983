package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var testFile = statefile.FailedFile // any format with room for 64 KiB

// everyCrash runs a script on m and shows check each disk that may be left if
// everything stops after any one of its operations: by the death of the process
// (boot "same") or by a power cut, with every subset of what was not synced.
func everyCrash(t *testing.T, m *vfs.MemFS, script func() error, check func(what string, d *vfs.MemFS, boot string)) {
	t.Helper()
	n := 0
	m.AfterOp(func(op vfs.Op) {
		if !op.Changes() {
			return
		}
		n++
		at := fmt.Sprintf("operation %d, %s %s", n, op.Kind, op.Name)
		check(at+": the process died", m.Clone(), "same")
		for what, d := range m.Crashes(300) {
			check(at+": power cut: "+what, d, "other")
		}
	})
	err := script()
	m.AfterOp(nil)
	if err != nil {
		t.Fatal(err)
	}
	if n == 0 {
		t.Fatal("the script changed nothing")
	}
}

// everyFailure runs a script on copies of a disk, with every changing operation
// failing in turn, and shows check what it left and returned.
func everyFailure(t *testing.T, m *vfs.MemFS, err error, script func(m *vfs.MemFS) error, check func(what string, d *vfs.MemFS, got error)) {
	t.Helper()
	for nth := 1; ; nth++ {
		d := m.Clone()
		seen, what := 0, ""
		d.BeforeOp(func(op vfs.Op) error {
			if !op.Changes() {
				return nil
			}
			if seen++; seen != nth {
				return nil
			}
			what = fmt.Sprintf("operation %d, %s %s, fails", nth, op.Kind, op.Name)
			return err
		})
		got := script(d)
		d.BeforeOp(nil)
		if what == "" {
			if nth == 1 {
				t.Fatal("the script changed nothing")
			}
			return
		}
		check(what, d, got)
	}
}

func TestStateFileIsReplacedWhole(t *testing.T) {
	long, short := []byte(strings.Repeat("old", 2000)), []byte("new")
	for _, to := range [][2][]byte{{nil, short}, {long, short}, {short, long}, {long, long[:len(long)-1]}} {
		m := vfs.NewMemFS(1)
		m.Mkdir("d")
		m.SyncDir("/")
		old := "absent"
		if to[0] != nil {
			old = string(to[0])
			if err := writeState(testFile, m, "d/f", to[0]); err != nil {
				t.Fatal(err)
			}
		}
		read := func(d *vfs.MemFS) string {
			b, err := readState(testFile, d, "d/f")
			if notExist(err) {
				return "absent"
			}
			if err != nil {
				return err.Error()
			}
			return string(b)
		}
		either := func(what string, d *vfs.MemFS) {
			t.Helper()
			if got := read(d); got != old && got != string(to[1]) {
				t.Fatalf("%s: %.60q is neither old nor new", what, got)
			}
			if err := writeState(testFile, d, "d/f", []byte("next")); err != nil || read(d.Crash(vfs.CrashNone)) != "next" {
				t.Fatalf("%s: it cannot be written again: %v", what, err)
			}
		}
		everyFailure(t, m, syscall.EIO, func(d *vfs.MemFS) error { return writeState(testFile, d, "d/f", to[1]) },
			func(what string, d *vfs.MemFS, err error) {
				if err == nil {
					t.Fatalf("%s: no error", what)
				}
				if got := read(d); got != old && !errors.Is(err, ErrSync) {
					t.Fatalf("%s: %v, yet the file is %.60q", what, err, got)
				}
				either(what, d)
			})
		everyCrash(t, m, func() error { return writeState(testFile, m, "d/f", to[1]) },
			func(what string, d *vfs.MemFS, _ string) { either(what, d) })
		for what, d := range m.Crashes(100) {
			if got := read(d); got != string(to[1]) {
				t.Fatalf("after the write: %s: %.60q", what, got)
			}
		}
	}
}

func TestStateFileOnAFullDisk(t *testing.T) {
	m := vfs.NewMemFS(1)
	if err := writeState(testFile, m, "f", []byte("old")); err != nil {
		t.Fatal(err)
	}
	m.SetCapacity(2 * pageSize)
	if err := writeState(testFile, m, "f", make([]byte, 2*pageSize)); !isDiskFull(err) {
		t.Fatalf("write to a full disk: %v", err)
	}
	if b, err := readState(testFile, m, "f"); string(b) != "old" {
		t.Fatalf("the old content: %q, %v", b, err)
	}
	if _, free, _ := m.Space("/"); free != pageSize {
		t.Fatalf("the temporary keeps blocks: %d bytes free", free)
	}
}

func TestRemoveTemps(t *testing.T) {
	m := vfs.NewMemFS(1)
	m.Mkdir("d/sub.tmp")
	for _, name := range []string{"d/f", "d/f.tmp", "d/g.1.tmp"} {
		mustOpen(t, m, name).Close()
	}
	es, _ := m.ReadDir("d")
	if err := removeTemps(m, "d", es); err != nil {
		t.Fatal(err)
	}
	es, _ = m.ReadDir("d")
	if len(es) != 2 || es[0].Name != "f" || es[1].Name != "sub.tmp" {
		t.Fatalf("left: %v", es)
	}
}

func TestStateFileLimitsAndErrors(t *testing.T) {
	m := vfs.NewMemFS(1)
	small := statefile.OriginFile
	tooLong := make([]byte, small.MaxBytes()-statefile.FileBytes(nil)+1)
	if err := writeState(small, m, "f", tooLong); err == nil {
		t.Fatal("a file above its limit was written")
	}
	mustWrite(t, mustOpen(t, m, "f"), string(small.Encode(tooLong)), 0)
	if _, err := readState(small, m, "f"); !errors.Is(err, wire.ErrCorrupt) {
		t.Fatalf("a file above its limit: %v", err)
	}
	if _, err := readState(small, m, "g"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("an absent file: %v", err)
	}
	m.FailReads("f", 0, 1, syscall.EIO)
	if _, err := readState(testFile, m, "f"); !errors.Is(err, syscall.EIO) || errors.Is(err, wire.ErrCorrupt) {
		t.Fatalf("an unreadable file: %v", err)
	}
}

func somePoint(topic wire.TopicID, partition int32) Point {
	n := int64(topic) + int64(partition)
	return Point{ID: wire.PartitionID{Topic: topic, Partition: partition}, Start: 1, Offset: wire.Offset(n), SegmentBase: 2,
		Position: 3, Committed: 4, GreatestTime: -5, AppendTime: 6, IndexCount: 7, TimeCount: 8, IndexCRC: 9, TimeCRC: 10, Snapshot: -1}
}
