//go:build !unix

package faultfs

import (
	"io/fs"

	"github.com/teralog/teralog/storage/vfs"
)

// No broker runs on this platform; these only let the package build.

func allocatedBytes(st fs.FileInfo) int64 { return st.Size() }

func allocated(vfs.File) int64 { return 0 }
