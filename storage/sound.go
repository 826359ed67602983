package storage

import (
	"cmp"
	"math"
	"slices"
	"sync"
)

// A sound knows which bytes of a .log file may go to readers unread: those that
// this process wrote or verified, as far as they have not left memory since. A
// disk may change what it is given to keep, and that a page is in memory does
// not say who has looked at it: a read brings in its neighbours.
//
// It keeps some ranges beside what was written last. A reader that goes through a
// cold segment has each of its bytes verified once, those behind it then none, and
// several at different places do not undo each other's work.
type sound struct {
	mu    sync.Mutex
	own   int64  // from here on; MaxInt64 for nothing
	spans []span // and these, ascending, apart from each other and from own
}

// nothing is what is sound of a file that this process has just met.
const nothing = math.MaxInt64

// maxSounds bounds the ranges kept of one file.
const maxSounds = 64

func (s *sound) set(own int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own, s.spans = own, nil
}

// holds reports whether all bytes from off to end are sound.
func (s *sound) holds(off, end int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return off >= s.own || slices.ContainsFunc(s.spans, func(x span) bool { return x.from <= off && end <= x.to })
}

// meets reports whether any of the bytes from off to end is sound.
func (s *sound) meets(off, end int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.meetsLocked(off, end)
}

func (s *sound) meetsLocked(off, end int64) bool {
	return end > s.own || slices.ContainsFunc(s.spans, func(x span) bool { return off < x.to && x.from < end })
}

// verified notes that the bytes from off to end are sound.
func (s *sound) verified(off, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, j := 0, 0 // those from i to j touch the new one
	for ; j < len(s.spans) && s.spans[j].from <= end; j++ {
		if x := s.spans[j]; x.to < off {
			i = j + 1
		} else {
			off, end = min(off, x.from), max(end, x.to)
		}
	}
	if end >= s.own {
		s.own, s.spans = min(off, s.own), s.spans[:i]
		return
	}
	s.spans = slices.Replace(s.spans, i, j, span{off, end})
	s.bound()
}

// bound forgets the shortest ranges if there are too many. s.mu is held.
func (s *sound) bound() {
	for len(s.spans) > maxSounds {
		least := slices.MinFunc(s.spans, func(a, b span) int { return cmp.Compare(a.to-a.from, b.to-b.from) })
		i := slices.Index(s.spans, least)
		s.spans = slices.Delete(s.spans, i, i+1)
	}
}

// doubtBytes is how far from pages that left memory others are taken to have left, too:
// what was read in order leaves in order. It is more than a reader of this process
// brings in behind what he asks for.
const doubtBytes = 16 << 20

// left notes that some of the bytes from off to end are not in memory, of a file of
// size bytes. If they were sound, neither they nor those around them are any more: some
// may have left with them, and come back with the next read.
func (s *sound) left(off, end, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.meetsLocked(off, end) {
		return
	}
	gone := span{off - doubtBytes, min(end+doubtBytes, size)}
	var rest []span
	keep := func(from, to int64) {
		if from < to {
			rest = append(rest, span{from, to})
		}
	}
	for _, x := range s.spans {
		keep(x.from, min(x.to, gone.from))
		keep(max(x.from, gone.to), x.to)
	}
	if s.own < gone.to {
		keep(s.own, gone.from)
		s.own = gone.to
	}
	s.spans = rest
	s.bound()
}

// A cacheFile can tell what of it is in memory.
type cacheFile interface {
	readNow(p []byte, off int64) bool // reads all of p, without waiting for the disk
	resident(off, n int64) bool       // all of the range
	absent(off, n int64) []span       // what is not
	prefetch(off, n int64)            // advice: who has read up to off will go on; waits for no read
}

// touch looks whether the n bytes at off of s, whose picture is x, are in memory
// before they are read, if any of them would go out unread.
func (s *segment) touch(f File, x *tail, off, n int64) {
	n = min(n, x.size-off)
	if c, ok := f.(cacheFile); ok && s.sound.meets(off, off+n) && !c.resident(off, n) {
		s.sound.left(off, off+n, x.size)
	}
}

// Sound reports whether the range may be sent unread. One that may not is to be
// checked first.
func (r *Range) Sound() bool {
	c, ok := r.R.(cacheFile)
	if !ok {
		return r.s.sound.holds(r.Off, r.Off+r.Len) // a disk in memory evicts nothing
	}
	absent := !c.resident(r.Off, r.Len)
	if absent {
		_, x := r.v.picture(r.v.holds(r.s.base))
		r.s.sound.left(r.Off, r.Off+r.Len, x.size)
	}
	sound := r.s.sound.holds(r.Off, r.Off+r.Len)
	r.follow(sound, absent)
	return sound
}

// ReadNow reads all of the range into p, which is as long, if that may be sent
// unread and is in memory: for a few bytes one call to the disk instead of a look
// at their pages and one that sends them. If it returns false p holds nothing
// of use.
func (r *Range) ReadNow(p []byte) bool {
	if r.s != r.v.active {
		return false // a reader of old bytes is followed
	}
	c, ok := r.R.(cacheFile)
	if !ok {
		n, _ := r.R.ReadAt(p, r.Off)
		return n == len(p) && r.Sound()
	}
	return r.s.sound.holds(r.Off, r.Off+r.Len) && c.readNow(p, r.Off)
}
