package storage

import (
	"testing"

	"github.com/teralog/teralog/storage/vfs"
)

const pageSize = vfs.PageSize

func pagesOf(n int64) int64 { return (n + pageSize - 1) / pageSize }

func mustOpen(t *testing.T, d vfs.FS, name string) vfs.File {
	t.Helper()
	f, err := d.Open(name, vfs.Create)
	noError(t, err)
	return f
}

func mustWrite(t *testing.T, f vfs.File, text string, off int64) {
	t.Helper()
	noError(t, errorOf(f.WriteAt([]byte(text), off)))
}

func volumeOf(t *testing.T, d vfs.FS) vfs.Volume {
	t.Helper()
	v, err := d.Volume("/")
	noError(t, err)
	return v
}
