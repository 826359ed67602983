package storage

import (
	"bytes"
	"errors"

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

var originFile = smallFile{magic: "TLor", version: 1, max: 64}

// birthTimes is implemented by an FS that may know when a file was created.
type birthTimes interface {
	birthTime(name string) (ns int64, ok bool)
}

// Restored reports whether the directory, when it was opened, was a copy or was
// marked as restored. It may then lack a period that clients have seen.
func (d *Dir) Restored() bool { return d.restored }

// origin returns the content due in the origin file of that name; nil if it is unknown.
func (d *Dir) origin(name string) []byte {
	if d.births == nil {
		return nil
	}
	if ns, ok := d.births.birthTime(name); ok {
		return wire.Append64(nil, ns)
	}
	return nil
}

func (d *Dir) loadOrigin() error {
	if _, err := d.fs.Stat(d.in(restoredName)); !notExist(err) {
		d.restored = true
		return err
	}
	saved, err := originFile.read(d.fs, d.in(originName))
	if notExist(err) {
		return nil
	}
	if err != nil && !errors.Is(err, wire.ErrCorrupt) {
		return err
	}
	d.restored = err != nil || !bytes.Equal(saved, d.origin(d.in(originName)))
	return nil
}

// SaveOrigin makes Restored false for the next start, and true for copies. It is
// called once per start, after the controller has been told. During a Shortage
// it does nothing, and the next start gets the same result as this one.
func (d *Dir) SaveOrigin() error {
	if err := d.usable(); err != nil {
		return err
	}
	err := d.writeOrigin()
	if err == nil && d.restored {
		err = d.removeSynced(restoredName)
	}
	if Shortage(err) {
		return nil
	}
	return d.settle(err)
}

func (d *Dir) writeOrigin() error {
	name := d.in(originName)
	if d.origin(d.in(identityName)) == nil {
		if d.restored { // it may come from another kind of file system
			return d.removeSynced(originName)
		}
		return nil
	}
	// ReplaceFile goes on to use this temporary, and a rename keeps its creation time.
	f, err := d.fs.Open(name+tempSuffix, Create)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return originFile.write(d.fs, name, d.origin(name+tempSuffix))
}
