package storage

import (
	"bytes"
	"errors"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Nothing in the bytes of a backup tells it from a directory that was merely
// stopped. The origin file therefore holds its own creation time, which no copy
// preserves. Each start creates it anew, so a copy written over it differs too.
// An operator deletes it to declare that a copy is current.
//
//	| creation time, ns i64 |
const originName = "origin"

// An operator creates this file where creation times go back too, as in a snapshot.
const restoredName = "restored"

// Restored reports whether the directory, when it was opened, was a copy or was
// marked as restored. It may then lack a period that clients have seen.
func (d *Dir) Restored() bool { return d.origin.restored }

// SaveOrigin makes Restored false for the next start, and true for copies. It is
// called once per start, after the controller has been told. During a Shortage
// it does nothing, and the next start gets the same result as this one.
func (d *Dir) SaveOrigin() error {
	if err := d.usable(); err != nil {
		return err
	}
	err := d.origin.write()
	if err == nil && d.origin.restored {
		err = removeSynced(d.fs, d.path, restoredName)
	}
	if Shortage(err) {
		return nil
	}
	return d.settle(err)
}

// An origin detects that a data directory is a copy. It does not change after load.
type origin struct {
	fs       vfs.FS
	births   vfs.BirthTimes // nil: the FS has none
	dir      string
	restored bool // the result of load
}

// content returns the content due in the origin file of that name; nil if it is unknown.
func (o *origin) content(name string) []byte {
	if o.births == nil {
		return nil
	}
	if ns, ok := o.births.BirthTime(name); ok {
		return wire.Append64(nil, ns)
	}
	return nil
}

func (o *origin) load() error {
	if _, err := o.fs.Stat(o.dir + "/" + restoredName); !notExist(err) {
		o.restored = true
		return err
	}
	saved, err := readState(statefile.OriginFile, o.fs, o.dir+"/"+originName)
	if notExist(err) {
		return nil
	}
	if err != nil && !errors.Is(err, wire.ErrCorrupt) {
		return err
	}
	o.restored = err != nil || !bytes.Equal(saved, o.content(o.dir+"/"+originName))
	return nil
}

func (o *origin) write() error {
	name := o.dir + "/" + originName
	if o.content(o.dir+"/"+identityName) == nil {
		if o.restored { // it may come from another kind of file system
			return removeSynced(o.fs, o.dir, originName)
		}
		return nil
	}
	// ReplaceFile goes on to use this temporary, and a rename keeps its creation time.
	f, err := o.fs.Open(name+tempSuffix, vfs.Create)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return writeState(statefile.OriginFile, o.fs, name, o.content(name+tempSuffix))
}
