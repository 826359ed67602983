package storage

import (
	"errors"
	"path"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// nextSegments creates the segments that a log will roll to.
//
// A flush preallocates the next file, under a temporary name because its base offset
// is not known yet, so that the owner does not wait for the allocation. Only
// preallocate runs beside the owner; state decides which of them may touch the file.
type nextSegments struct {
	home     *home
	state    atomic.Int32
	prepared []nextSegment // ascending; the owner's, and empty between appends
}

// The states of the preallocated file.
const (
	nextAbsent   = iota
	nextCreating // by a flush; final if the file system cannot preallocate
	nextReady
	nextClaimed // by the owner; final once the log is closing
)

// nextSegmentName is a temporary, so the next start removes what a crash leaves.
const nextSegmentName = "next-segment" + tempSuffix

// A nextSegment is an empty segment that a roll is about to make the active one.
type nextSegment struct {
	*segment
	file      vfs.File
	allocated int64 // bytes preallocated
}

// preallocate creates the next file if the active segment of v will soon be full
// and the disk has space. After a failure the roll creates an ordinary file.
func (ns *nextSegments) preallocate(v *View) {
	o := ns.home.options.Load()
	if !growth(o, &v.tail, v.lastAppend).NeedsNext(ns.home) || !ns.state.CompareAndSwap(nextAbsent, nextCreating) {
		return
	}
	name := path.Join(ns.home.path, nextSegmentName)
	f, err := ns.home.fs.Open(name, vfs.Create)
	if err != nil {
		ns.state.Store(nextAbsent)
		return
	}
	err = f.Allocate(0, o.SegmentBytes)
	f.Close()
	if err == nil {
		ns.state.Store(nextReady)
		return
	}
	ns.home.fs.Remove(name)
	if !errors.Is(err, errors.ErrUnsupported) {
		ns.state.Store(nextAbsent)
	}
}

// discard removes the preallocated file, if there is one.
func (ns *nextSegments) discard() {
	if ns.state.CompareAndSwap(nextReady, nextClaimed) {
		ns.home.fs.Remove(path.Join(ns.home.path, nextSegmentName)) // else the next start does
		ns.state.Store(nextAbsent)
	}
}

// close is discard, and also keeps the final flush from creating another file.
func (ns *nextSegments) close() {
	ns.discard()
	ns.state.CompareAndSwap(nextAbsent, nextClaimed)
}

// create creates the segment at base, from the preallocated file if there is one.
// An operator may have removed that, since it is a temporary.
func (ns *nextSegments) create(base wire.Offset) (n nextSegment, err error) {
	n.segment = newSegment(ns.home, base)
	name := n.name(logSuffix)
	if ns.state.CompareAndSwap(nextReady, nextClaimed) {
		defer ns.state.Store(nextAbsent)
		if ns.home.fs.Rename(path.Join(ns.home.path, nextSegmentName), name) == nil {
			n.allocated = ns.home.options.Load().SegmentBytes
			if n.file, err = ns.home.fs.Open(name, vfs.ReadWrite); err != nil {
				ns.home.fs.Remove(name)
			}
			return n, err
		}
	}
	n.file, err = ns.home.fs.Open(name, vfs.CreateNew)
	return n, err
}

// prepare creates the segment at base for a later take.
func (ns *nextSegments) prepare(base wire.Offset) error {
	n, err := ns.create(base)
	if err == nil {
		ns.prepared = append(ns.prepared, n)
	}
	return err
}

// take returns the segment at base, and creates it unless it was prepared.
func (ns *nextSegments) take(base wire.Offset) (nextSegment, error) {
	if len(ns.prepared) == 0 {
		return ns.create(base)
	}
	n := ns.prepared[0]
	ns.prepared = slices.Delete(ns.prepared, 0, 1)
	return n, nil
}

// dropPrepared removes the segments that a failed append did not reach.
func (ns *nextSegments) dropPrepared() error {
	var err error
	for _, n := range slices.Backward(ns.prepared) {
		n.file.Close()
		err = errors.Join(err, ns.home.fs.Remove(n.name(logSuffix)))
	}
	ns.prepared = nil
	return err
}
