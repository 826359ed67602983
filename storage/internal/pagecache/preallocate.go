package pagecache

const (
	// StepsPerSegment is the number of steps in a large or synced segment.
	StepsPerSegment = 64
	// A growing file takes at most 1/growShare of the spare space at a time.
	growShare = 32
	// The next segment takes at most 1/nextShare: by default, that many concurrent
	// flushes may count on the same space.
	nextShare = 8

	// A segment that will be full within wholeWithin gets all of its space, and
	// within nextWithin the next segment's file is created. Both are in ms.
	wholeWithin = 120_000
	nextWithin  = 10_000
)

// A File is the active segment's file.
type File interface {
	Allocate(off, n int64) error
	Truncate(n int64) error
}

// A Disk reports the size and free space of a log's file system, in bytes.
type Disk interface {
	Space() (total, free int64, err error)
}

// Spare returns the bytes that would make the disk three quarters full. Beyond one
// step a log preallocates only a share of them, so that unused space never causes
// writes to be refused, however many logs grow.
func Spare(d Disk) int64 {
	total, free, err := d.Space()
	if err != nil {
		return 0
	}
	return max(0, free-total/4)
}

// Growth describes the active segment at one moment.
type Growth struct {
	Size         int64 // bytes written
	Millis       int64 // between its first and last append
	SegmentBytes int64 // the size at which it rolls
	Synced       bool  // every write is followed by an fsync
}

// Step returns the least size of an allocation: 16 MiB for segments of 1 GiB, and a
// larger fraction of small ones, because each allocation can wait for the disk. A
// synced log, which is small, grows its file's length by this much.
func (g Growth) Step() int64 {
	n := g.SegmentBytes / StepsPerSegment
	if g.Synced {
		return n
	}
	return min(max(n, 8<<20), g.SegmentBytes/4)
}

// fullWithin reports whether the segment will be full within ms at its average
// rate. Less than one step is too little to estimate a rate.
func (g Growth) fullWithin(ms float64) bool {
	return g.Size >= g.Step() && float64(g.SegmentBytes-g.Size)*float64(g.Millis) <= ms*float64(g.Size)
}

// NeedsNext reports whether the next segment's file should be allocated now.
func (g Growth) NeedsNext(d Disk) bool {
	return !g.Synced && g.fullWithin(nextWithin) && Spare(d)/nextShare >= g.SegmentBytes
}

// A Preallocator allocates disk space for the active segment before writes need
// it, which makes them cheaper and keeps the file contiguous. It does so in few,
// large steps: an allocation may have to read the file system's free-space maps,
// and blocks writes to the file for up to a second on a virtual disk.
type Preallocator struct {
	end      int64 // space is allocated up to this position; 0: none beyond the data
	idleSize int64 // the file's size at the last ReleaseIdle that freed space
}

// Reset starts on another file, which has so many bytes allocated.
func (p *Preallocator) Reset(allocated int64) { *p = Preallocator{end: allocated} }

// Truncated records that the caller has cut the file, which frees its unused space.
func (p *Preallocator) Truncated() { p.end = 0 }

// Due reports whether a write up to position end should be preceded by Extend.
// A file gets no space until it has grown by a step since it was new or idle.
func (p *Preallocator) Due(g Growth, end int64) bool {
	return end > p.end && g.Size-p.idleSize >= g.Step()
}

// Extend allocates space beyond position end: as much as the file has grown by, or
// the whole segment if it will soon be full. Errors are ignored, since writes then
// allocate as they go. A synced log's file is also lengthened with zeros, so that
// each fsync need not write a new length.
func (p *Preallocator) Extend(f File, d Disk, g Growth, end int64) {
	step := g.Step()
	if !g.Synced {
		more := g.Size - p.idleSize
		if g.fullWithin(wholeWithin) {
			more = g.SegmentBytes
		}
		step = max(step, min(more, Spare(d)/growShare))
	}
	p.end = max(end, min(end+step, g.SegmentBytes))
	if f.Allocate(g.Size, p.end-g.Size) == nil && g.Synced {
		f.Truncate(p.end)
	}
}

// ShouldTruncate reports whether the file must be cut to its data before it is
// sealed or closed. A lengthened file always must, or recovery would take zeros
// before the next segment for damage. Others keep a small remainder, such as a large
// batch leaves in a full segment: freeing blocks takes 0.3 s on disks that discard.
func (p *Preallocator) ShouldTruncate(g Growth) bool {
	unused := p.end - g.Size
	return unused > min(g.SegmentBytes/32, 4<<20) || g.Synced && unused > 0
}

// ReleaseIdle frees the unused space of an idle log that is not synced.
func (p *Preallocator) ReleaseIdle(f File, g Growth) {
	if p.end == 0 {
		return
	}
	if p.ShouldTruncate(g) {
		f.Truncate(g.Size) // a failure only costs space
	}
	p.end, p.idleSize = 0, g.Size
}
