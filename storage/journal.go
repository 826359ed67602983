package storage

import (
	"errors"
	"fmt"
	"sync"

	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/wire"
)

const (
	defaultJournalBytes = 64 << 20
	maxJournalBytes     = 1 << 30
	maxRoundBytes       = mem.MaxBuf / 2

	// maxJournalEntry bounds what one log adds to a round, in bytes. More is not
	// worth writing twice to save an fsync.
	maxJournalEntry = 128 << 10
)

var errJournalKept = errors.New("the journal has not been replayed")

var journalNames = [2]string{"journal-0", "journal-1"}

// A Journal makes the appends of many logs durable with one fdatasync, by copying them
// to a file whose blocks are already written. OpenDir writes them back into the segments.
// Rounds fill one of two files while Maintain retires the other, by syncing the segments
// that it has copies of.
//
// Invariants:
//   - Every entry in the files, retired or not, equals bytes of an existing segment.
//     Whatever cuts, replaces, moves or removes a segment calls erase first. So a replay
//     is always harmless, and no record outlives its segment.
//   - An entry begins where the durable bytes of its log end.
//   - Log.Flush, Log.Flushed and checkpoints speak of segment files alone. A Progress
//     counts the journal too, so no log is opened before the replay.
//
// It is safe for concurrent use.
type Journal struct {
	dir      *Dir
	maxBytes int64 // of each file; 0: the journal is turned off
	kept     bool  // the files of the last start await their replay

	// Each holds a token while its owner does I/O. maintaining is taken first.
	maintaining chan struct{} // owns spare
	writing     chan struct{} // owns active, nextRound and pending

	nextRound uint64
	pending   []journalRange // memory for one round

	mu            sync.Mutex // never held during I/O
	state         journalState
	active, spare *journalFile // swapped under writing and mu, while spareFree
	spareFree     bool         // spare is retired, and is not being changed
	stats         JournalStats
	swappedAt     int64 // stats.Bytes when active became that
}

type journalState uint8

const (
	journalAbsent  journalState = iota // there are no files
	journalWanted                      // Maintain is to create them
	journalOpen                        // rounds may be written
	journalStopped                     // files may exist, and Maintain is to remove them
)

// JournalStats describe a journal since its directory was opened.
type JournalStats struct {
	Rounds   int64 // fdatasyncs
	Flushes  int64 // flushes of logs that they replaced
	Bytes    int64 // written by them
	Full     int64 // flushes that found no space in it
	Replayed int64 // bytes that OpenDir wrote back into segments
	Damage   error // why OpenDir marked replicas as untrusted, or nil
	Missing  bool  // a flush has needed the files, and Maintain has yet to create them
}

// A journalRange is the part of a view's active segment that is not durable yet.
type journalRange struct {
	view *View
	from int64
	log  int // index in the argument of Commit
}

func (r journalRange) size() int64 { return r.view.tail.Size() - r.from }

func newJournal(d *Dir, bytes int64) *Journal {
	j := &Journal{dir: d, maintaining: make(chan struct{}, 1), writing: make(chan struct{}, 1)}
	j.active = &journalFile{name: d.in(journalNames[0]), oldest: map[wire.PartitionID]wire.Offset{}}
	j.spare = &journalFile{name: d.in(journalNames[1]), oldest: map[wire.PartitionID]wire.Offset{}}
	if bytes >= 0 {
		pages := min(orDefault(bytes, defaultJournalBytes), maxJournalBytes) / 2 / journal.PageSize
		j.maxBytes = max(pages, 2) * journal.PageSize
	}
	return j
}

// Journal returns the directory's journal.
func (d *Dir) Journal() *Journal { return d.files.journal }

// Stats returns the journal's counters.
func (j *Journal) Stats() JournalStats {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.stats
}

// Accepts reports whether l is worth passing to Commit. It does not call the disk.
func (j *Journal) Accepts(l *Log) bool {
	_, ok := j.rangeOf(l)
	return ok
}

// rangeOf returns what a round must copy of l. The first flush of a segment is left to
// Log.Flush, which also syncs its name, its marker and the segments before it.
func (j *Journal) rangeOf(l *Log) (r journalRange, ok bool) {
	v := l.View()
	s := v.active
	switch {
	case j.maxBytes == 0 || v.home.level() < feature.Journal || v.home.options.Load().Synced:
		return r, false
	case l.flush.err() != nil:
		return r, false
	case (!s.named.Load() || v.unmarked()) && !mem.Mutant("journal takes a new segment"):
		return r, false
	}
	r = journalRange{view: v, from: min(max(s.flushedTo.Load(), s.journaledTo.Load()), v.tail.Size())}
	return r, r.size() <= maxJournalEntry
}

// Commit makes durable what was appended to logs before it started, with one fdatasync.
// It sets ends[i] to the offset below which logs[i] is durable, or to -1 if that log
// needs its own Flush. It may run wherever Flush may. After an error, ends means nothing
// and the directory has failed or is closed.
func (j *Journal) Commit(logs []*Log, ends []wire.Offset) error {
	j.writing <- struct{}{}
	defer func() { <-j.writing }()
	if err := j.dir.usable(); err != nil {
		return err
	}
	written, err := j.writeRound(j.admit(logs, ends))
	defer clear(j.pending)
	if isDiskFull(err) { // a copy-on-write file system needs space to overwrite
		j.setState(journalStopped)
		return nil
	}
	for _, r := range written {
		ends[r.log] = r.view.End()
		logs[r.log].flush.noteDurable(r.view)
	}
	return j.settle(err)
}

// admit returns the ranges that fit into the active file, and the size of their entries.
// It takes the views under mu, so that erase cannot miss a segment that was just sealed.
func (j *Journal) admit(logs []*Log, ends []wire.Offset) (ranges []journalRange, body int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	ranges = j.pending[:0]
	for i, l := range logs {
		ends[i] = -1
		r, ok := j.rangeOf(l)
		r.log = i
		if ok && r.size() == 0 {
			ends[i] = r.view.End()
			l.flush.noteDurable(r.view)
		} else if ok && body < maxRoundBytes {
			ranges = append(ranges, r)
			body += journal.EntryHeaderSize + r.size()
		}
	}
	j.pending = ranges
	if j.state == journalAbsent && len(ranges) > 0 {
		j.state = journalWanted
	}
	if j.state != journalOpen {
		j.stats.Missing = j.stats.Missing || len(ranges) > 0
		return nil, 0
	}
	if !j.active.fits(body) && j.spareFree {
		j.swapFiles()
	}
	for !j.active.fits(body) {
		last := len(ranges) - 1
		body -= journal.EntryHeaderSize + ranges[last].size()
		ranges = ranges[:last]
		j.stats.Full++
	}
	for _, r := range ranges {
		j.active.track(r.view.active)
	}
	return ranges, body
}

// swapFiles needs the writing token and mu.
func (j *Journal) swapFiles() {
	j.active.endRound = j.nextRound
	j.active.shared, j.swappedAt = 0, j.stats.Bytes
	j.active, j.spare = j.spare, j.active
	j.spareFree = false
}

// writeRound returns those of the ranges that it has made durable.
func (j *Journal) writeRound(ranges []journalRange, size int64) ([]journalRange, error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	buf := buffers.Get(int(journal.RoundSize(size)))
	defer buf.Release()
	body, copied := buf.B[:0], ranges[:0]
	for _, r := range ranges {
		grown := body[:len(body)+journal.EntryHeaderSize+int(r.size())]
		if r.readEntry(grown[len(body):]) {
			body, copied = grown, append(copied, r)
		}
	}
	if len(copied) == 0 {
		return nil, nil
	}
	round := journal.Seal(body, j.nextRound)
	if err := j.active.append(round); err != nil {
		return nil, err
	}
	j.nextRound++
	for _, r := range copied {
		r.view.active.journaledTo.Store(r.view.tail.Size())
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stats.Rounds++
	j.stats.Flushes += int64(len(copied))
	j.stats.Bytes += int64(len(round))
	return copied, nil
}

// readEntry fills dst from memory, and reports whether the batches are intact.
// The kernel may have dropped pages that it failed to write, which Flush will report.
func (r journalRange) readEntry(dst []byte) bool {
	s := r.view.active
	e := journal.Entry{ID: s.home.id, Base: s.base, Position: r.from, Data: dst[journal.EntryHeaderSize:]}
	e.PutHeader(dst)
	if s.copies.Read(e.Data, r.from) {
		return true
	}
	f, err := s.home.files.take(s)
	if err != nil {
		return false
	}
	defer s.done()
	if n, _ := f.ReadAt(e.Data, r.from); n < len(e.Data) {
		return false
	}
	for b, err := range wire.Batches(e.Data) {
		if err != nil || b.Verify() != nil {
			return false
		}
	}
	return true
}

func (j *Journal) setState(s journalState) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.state = s
}

// settle fails the directory for any error but a shortage, since the content of the
// files is then unknown.
func (j *Journal) settle(err error) error {
	if err == nil {
		return nil
	}
	if !Shortage(err) && !errors.Is(err, ErrSync) {
		err = fmt.Errorf("%w: %w", ErrSync, err)
	}
	return j.dir.settle(fmt.Errorf("journal of %s: %w", j.dir.path, noRoom(err)))
}
