package host

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// device returns the device that holds dir, or else its nearest parent.
func device(dir string) (major, minor uint32, ok bool) {
	var st unix.Stat_t
	for ; unix.Stat(dir, &st) != nil; dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return 0, 0, false
		}
	}
	return unix.Major(st.Dev), unix.Minor(st.Dev), true
}
