package storage

import "strings"

// IgnoresCase reports whether the directory's file system takes two names that differ only in
// case for the same, as that of macOS does by default. It may wait for the disk.
func (d *Dir) IgnoresCase() bool {
	_, err := d.fs.Stat(d.in(strings.ToUpper(identityName)))
	return err == nil
}
