package storage

import (
	"testing"

	"golang.org/x/sys/unix"
)

// ext4File returns a new file and its descriptor, or skips a test that is not on ext4.
func ext4File(t *testing.T) (File, int) {
	t.Helper()
	file, err := OS().Open(t.TempDir()+"/log", Create)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	fd := int(file.(osFile).Fd())
	var disk unix.Statfs_t
	if err := unix.Fstatfs(fd, &disk); err != nil || disk.Type != unix.EXT4_SUPER_MAGIC {
		t.Skip("not on ext4")
	}
	return file, fd
}

// TestPinExtents: on ext4 a file that is given much space has more extents than its inode
// holds, however few its own are, and is none the longer; cut, it has none of them.
func TestPinExtents(t *testing.T) {
	file, fd := ext4File(t)
	f := func(err error, want int) {
		t.Helper()
		far, unknown := countExtents(fd, ioctlFiemap, 1<<31, 1<<40)
		if unknown != nil {
			t.Skip(unknown)
		}
		if size, _ := file.Size(); err != nil || size != 0 || far != want {
			t.Errorf("%d bytes long, %d extents behind the longest segment, want %d; %v", size, far, want, err)
		}
	}
	f(file.Allocate(0, pinFrom-1), 0)
	f(file.Allocate(0, pinFrom), inodeExtents)
	f(file.Allocate(pinFrom, pinFrom), inodeExtents)
	f(file.Truncate(0), 0)
	f(file.Allocate(pinUpTo, pinFrom), 0)
}

// TestRecallExtents: once ext4 has forgotten the space ahead of a file, either kind of write
// that reaches a multiple of recallEvery has it known up to the next one. No other does.
func TestRecallExtents(t *testing.T) {
	const forget, atHand = 0x6628, 0xc020662a // EXT4_IOC_CLEAR_ES_CACHE and _GET_ES_CACHE, Linux 5.4
	file, fd := ext4File(t)
	if err := file.Allocate(0, pinFrom); err != nil { // so its extents are not in its inode
		t.Fatal(err)
	}
	p := make([]byte, 1000)
	writes := map[string]func(off int64) (int, error){
		"WriteAt":    func(off int64) (int, error) { return file.WriteAt(p, off) },
		"WriteParts": func(off int64) (int, error) { return file.WriteParts([][]byte{p[:1], p[1:]}, off) },
	}
	f := func(off int64, want bool) {
		t.Helper()
		for name, write := range writes {
			known := false
			for range 3 { // the kernel may reclaim memory just then
				if _, err := unix.IoctlRetInt(fd, forget); err != nil {
					t.Skip(err)
				}
				if n, err := write(off); n != len(p) || err != nil {
					t.Fatalf("%s at %d: %d bytes, %v", name, off, n, err)
				}
				n, err := countExtents(fd, atHand, 2*recallEvery-2000, 1)
				if err != nil {
					t.Skip(err)
				}
				known = known || n > 0
			}
			if known != want {
				t.Errorf("behind %s of %d bytes at %d the space ahead is known: %t, want %t", name, len(p), off, known, want)
			}
		}
	}
	f(recallEvery-1001, false)
	f(recallEvery-1000, true)
	f(recallEvery-1, true)
	f(recallEvery, false)
}
