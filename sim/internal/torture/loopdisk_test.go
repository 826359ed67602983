//go:build linux

package torture

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A fileSystem says how to make and mount one kind of real file system.
type fileSystem struct {
	name    string
	mkfs    []string
	options []string // of successive mounts
}

// These mounts of ext4 lose data in different ways: with or without delayed allocation, and with
// file sizes that may be durable before the bytes are. None makes a rename wait for the
// file's data, and none commits its journal by itself within a test.
var ext4 = fileSystem{"ext4", []string{"-F", "-O", "has_journal", "-E", "lazy_itable_init=0,lazy_journal_init=0"}, []string{
	"data=ordered,noauto_da_alloc,commit=300",
	"data=writeback,noauto_da_alloc,commit=300",
	"data=writeback,nodelalloc,noauto_da_alloc,commit=300",
}}

var xfs = fileSystem{name: "xfs", options: []string{"defaults"}}

func onEachFileSystem(t *testing.T, f func(*testing.T, fileSystem)) {
	asked(t)
	for _, fs := range []fileSystem{ext4, xfs} {
		t.Run(fs.name, func(t *testing.T) { f(t, fs) })
	}
}

// A loopDisk is a file system in an image, which is mounted until the test ends.
type loopDisk struct {
	fs           fileSystem
	image, point string
	mounts       int
}

// newLoopDisk puts a sparse image of size bytes into the folder pool.
func newLoopDisk(t *testing.T, fs fileSystem, pool string, size int64) *loopDisk {
	d := &loopDisk{fs: fs, image: filepath.Join(pool, "image"), point: t.TempDir()}
	noError(t, os.WriteFile(d.image, nil, 0o600))
	noError(t, os.Truncate(d.image, size))
	command(t, "mkfs."+fs.name, append(fs.mkfs, "-q", d.image)...)
	d.mount(t)
	t.Cleanup(func() { unix.Unmount(d.point, unix.MNT_DETACH) })
	return d
}

func (d *loopDisk) mount(t *testing.T) {
	t.Helper()
	command(t, "mount", "-t", d.fs.name, "-o", "loop,"+d.fs.options[d.mounts%len(d.fs.options)], d.image, d.point)
	d.mounts++
}

func (d *loopDisk) remount(t *testing.T) {
	t.Helper()
	command(t, "umount", d.point)
	d.mount(t)
}

// shutDown does what the kernel does after an error in the file system's log: nothing more
// reaches the image, neither dirty pages nor that log.
func (d *loopDisk) shutDown(t *testing.T) {
	const loopMajor, shutdownIoctl, noLogFlush = 7, 0x8004587d, 2
	f, err := os.Open(d.point)
	noError(t, err)
	defer f.Close()
	var inner, outer unix.Stat_t
	noError(t, unix.Fstat(int(f.Fd()), &inner))
	noError(t, unix.Stat(filepath.Dir(d.point), &outer))
	if unix.Major(inner.Dev) != loopMajor || inner.Dev == outer.Dev {
		t.Fatalf("%s is not the test's loop device", d.point)
	}
	noError(t, unix.IoctlSetPointerInt(int(f.Fd()), shutdownIoctl, noLogFlush))
}

// commitLog makes the names and sizes of files durable, as any program's fsync may.
func (d *loopDisk) commitLog(t *testing.T) {
	f, err := os.CreateTemp(d.point, "commit")
	noError(t, err)
	defer f.Close()
	noError(t, f.Sync())
}

func command(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
