//go:build !portable

package storage

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
)

// needPageCache skips a test in the portable build only.
func needPageCache(*testing.T) {}

// evict has the first n bytes of f written and leave memory; a file system that
// keeps them all the same skips the test.
func evict(t *testing.T, f vfs.CachedFile, n int64) {
	t.Helper()
	for range 1000 { // a page that another thread holds just now stays
		if err := errors.Join(f.Sync(), f.DropCache(0, 0)); err != nil {
			t.Fatal(err)
		}
		if out := f.Absent(0, n); len(out) == 1 && out[0] == (pagecache.Span{From: 0, To: pagesOf(n) * pageSize}) {
			return
		}
	}
	t.Skip("this file system keeps pages that it was told to drop")
}

// TestDirOnTheRealDisk opens a directory as two processes would: the second one
// is refused while the first lives, and finds an unclean stop once it is dead.
func TestDirOnTheRealDisk(t *testing.T) {
	if dir := os.Getenv("STORAGE_TEST_HOLD"); dir != "" {
		o := testDir("boot")
		d, err := OpenDir(vfs.OS(), dir, o)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Create("orders", ordersID, Options{}, dirNow); err != nil {
			t.Fatal(err)
		}
		os.Stdout.WriteString("held\n")
		os.Stdin.Read(make([]byte, 1)) // until it is killed, or its parent is
		return
	}

	dir := t.TempDir() + "/data"
	child := exec.Command(os.Args[0], "-test.run=^TestDirOnTheRealDisk$")
	child.Env = append(os.Environ(), "STORAGE_TEST_HOLD="+dir)
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := child.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, 5)
	if _, err := out.Read(line); err != nil || string(line) != "held\n" {
		t.Fatalf("the child said %q, %v", line, err)
	}
	if _, err := OpenDir(vfs.OS(), dir, testDir("boot")); !errors.Is(err, vfs.ErrLocked) {
		t.Fatalf("while another process has it: %v", err)
	}
	child.Process.Kill()
	child.Wait()

	d, err := OpenDir(vfs.OS(), dir, testDir("boot"))
	if err != nil {
		t.Fatal(err)
	}
	if s := d.Start(); s.Clean || !s.SameBoot || len(d.Partitions()) != 1 {
		t.Fatalf("after the death of the other: %+v, %v", s, d.Partitions())
	}
	l, err := d.Open("orders", ordersID, Options{}, dirNow)
	if err != nil {
		t.Fatal(err)
	}
	if e, err := vfs.OS().Stat(dir + "/reserve"); err == nil && e.Size != 16*pageSize {
		t.Fatalf("reserve of %d bytes", e.Size)
	}
	if !d.Relieve() {
		t.Fatal("nothing to relieve")
	}
	closeDir(t, d, l)
	d = mustReopenOS(t, dir)
	if !d.Start().Clean {
		t.Fatal("after a clean stop")
	}
	if err := errors.Join(d.Delete(ordersID), d.Close(nil)); err != nil {
		t.Fatal(err)
	}
}

func mustReopenOS(t *testing.T, dir string) *Dir {
	t.Helper()
	d, err := OpenDir(vfs.OS(), dir, testDir("boot"))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// The watch must pass on what the file says.
func TestWatchedFilesPassOnErrors(t *testing.T) {
	f, err := watchedFS{vfs.OS(), &waits{}}.Open(t.TempDir()+"/closed", vfs.Create)
	noError(t, err)
	noError(t, f.Close())
	for call, err := range map[string]error{
		"WriteAt":    errorOf(f.WriteAt([]byte{1}, 0)),
		"WriteParts": errorOf(f.WriteParts([][]byte{{1}}, 0)),
		"WriteBack":  f.WriteBack(0, 1, true),
		"Sync":       f.Sync(),
	} {
		if err == nil {
			t.Errorf("%s succeeds on a closed file", call)
		}
	}
}
