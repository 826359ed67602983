package host

import (
	"path/filepath"
	"syscall"
)

// device returns the device that holds dir, or else its nearest parent.
func device(dir string) (major, minor uint32, ok bool) {
	var st syscall.Stat_t
	for ; syscall.Stat(dir, &st) != nil; dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return 0, 0, false
		}
	}
	dev := uint64(st.Dev) // in the encoding of makedev(3)
	return uint32(dev>>8&0xfff | dev>>32&^0xfff), uint32(dev&0xff | dev>>12&0xffffff00), true
}
