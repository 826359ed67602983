//go:build unix

package faultfs

import (
	"io/fs"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

func allocatedBytes(st fs.FileInfo) int64 { return st.Sys().(*syscall.Stat_t).Blocks * 512 }

// allocated returns the bytes of the disk that an open file has.
func allocated(f vfs.File) int64 {
	var st syscall.Stat_t
	if err := syscall.Fstat(int(sysFd(f)), &st); err != nil {
		return 0 // it is being closed
	}
	return st.Blocks * 512
}
