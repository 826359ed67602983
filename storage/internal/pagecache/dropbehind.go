package pagecache

import (
	"cmp"
	"slices"
	"sync"
)

const (
	// DropBytes is the least that is dropped at a time, except at a segment's end.
	DropBytes = 4 << 20
	// nearBytes is how far a reader may lag behind the first one of its trail and
	// still have pages kept for it.
	nearBytes = 32 << 20

	maxTrails  = 64 // per log
	maxReaders = 64 // per trail
)

// DropBehind tracks the pages that readers load from sealed segments. They are
// unlikely to be read again and would displace recent data, so they are dropped
// once the last nearby reader has passed. Pages that were cached and verified
// before are left alone. The zero value is ready for use.
type DropBehind struct {
	mu     sync.Mutex
	trails []trail // least recently used first
}

// A trail is one place where readers move through a segment.
type trail struct {
	Extent        // loaded and not yet dropped
	size    int64 // of the segment, in bytes
	readers []reader
}

// A reader is one position in a trail.
type reader struct {
	at      int64 // start of the range being sent, or else of the next one expected
	sending bool
}

func (f reader) compare(g reader) int { return cmp.Compare(f.at, g.at) }

// Begin records that a reader is about to send r, from a sealed segment of size
// bytes. absent means that r was not cached. If tracked is true, the caller calls
// End after the send. loaded counts the bytes that no reader had loaded before.
func (d *DropBehind) Begin(r Extent, size int64, verified, absent bool) (tracked bool, loaded int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.IndexFunc(d.trails, func(t trail) bool {
		return t.Segment == r.Segment && t.From <= r.From && (r.From < t.To || r.From == t.To && !verified)
	})
	switch {
	case i >= 0:
	case verified || !absent:
		return false, 0
	default:
		if len(d.trails) == maxTrails {
			d.trails = slices.Delete(d.trails, 0, 1)
		}
		d.trails = append(d.trails, trail{size: size, Extent: Extent{r.Segment, Span{r.From, r.From}}})
		i = len(d.trails) - 1
	}
	t := d.trails[i]
	if r.To > t.To && !verified {
		loaded, t.To = r.To-t.To, r.To
	}
	n := slices.Index(t.readers, reader{r.From, false})
	if n < 0 && len(t.readers) < maxReaders {
		n, t.readers = len(t.readers), append(t.readers, reader{})
	}
	if n >= 0 {
		t.readers[n] = reader{r.From, true}
	}
	d.trails = append(slices.Delete(d.trails, i, i+1), t)
	return n >= 0, loaded
}

// End records that r, which Begin tracked, has been sent.
func (d *DropBehind) End(r Extent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.trails {
		if d.trails[i].Segment != r.Segment {
			continue
		}
		if n := slices.Index(d.trails[i].readers, reader{r.From, true}); n >= 0 {
			d.trails[i].readers[n] = reader{r.To, false}
			return
		}
	}
}

// Due returns the extents that no nearby reader needs any more, each only once.
// The caller drops them.
func (d *DropBehind) Due() (due []Extent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trails = slices.DeleteFunc(d.trails, func(t trail) bool { return t.From >= t.size })
	for i := range d.trails {
		t := &d.trails[i]
		if len(t.readers) == 0 {
			continue
		}
		first := slices.MaxFunc(t.readers, reader.compare).at
		t.readers = slices.DeleteFunc(t.readers, func(f reader) bool { return f.at < first-nearBytes })
		to := slices.MinFunc(t.readers, reader.compare).at
		if to < t.size {
			to -= to % FolioBytes
		}
		if to-t.From >= DropBytes || to == t.size {
			due = append(due, Extent{t.Segment, Span{t.From, to}})
			t.From = to
		}
	}
	return due
}
