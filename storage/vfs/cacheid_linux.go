//go:build !portable

package vfs

import (
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/storage/internal/statefile"
)

var _ CacheIdentifier = osFS{}

// CacheID implements CacheIdentifier.
func (osFS) CacheID(dir string) string {
	var st unix.Statfs_t
	err := retry(func() error { return unix.Statfs(dir, &st) })
	if err == nil && st.Type == unix.TMPFS_MAGIC {
		return "tmpfs" // its files end with its cache
	}
	if id, ok := superblockID(dir); ok {
		return id
	}
	fallBack("/sys/fs", "it does not list the file system of "+dir, "a crash of the broker may count as a power cut", "use ext4 or XFS, and mount /sys")

	// The same mount proves the same cache, but a sandboxed service gets new mounts at each
	// start. Before Linux 6.8 there are only mount ids that the kernel reuses.
	var mount unix.Statx_t
	err = retry(func() error { return unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_MNT_ID_UNIQUE, &mount) })
	if err != nil || mount.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		return statefile.UnknownCache
	}
	return fmt.Sprintf("mount-%016x", mount.Mnt_id)
}

// superblockID identifies the kernel's instance of the file system that holds dir. ext4 and XFS
// create /sys/fs/TYPE/DEVICE at the first mount of a device and remove it after the last, in any
// namespace. sysfs numbers its inodes in sequence, so each instance gets a new number.
func superblockID(dir string) (id string, ok bool) {
	var st unix.Stat_t
	if retry(func() error { return unix.Stat(dir, &st) }) != nil {
		return "", false
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev))))
	if err != nil {
		return "", false
	}
	for _, fsType := range []string{"ext4", "xfs"} {
		if unix.Stat(path.Join("/sys/fs", fsType, path.Base(device)), &st) == nil {
			return fmt.Sprintf("sysfs-%016x", st.Ino), true
		}
	}
	return "", false
}
