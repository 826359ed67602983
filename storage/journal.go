package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	defaultJournalBytes = 64 << 20
	maxJournalBytes     = 1 << 30
	maxRoundBytes       = mem.MaxBuf / 2

	// maxJournalEntry bounds what one log adds to a round, in bytes. More is not
	// worth writing twice to save an fsync.
	maxJournalEntry = 128 << 10

	// journalLanes bounds the rounds that overlap. With four, a write on a slow disk waited an eighth longer.
	journalLanes = 8
)

var errJournalKept = errors.New("the journal has not been replayed")

var journalNames = [2]string{"journal-0", "journal-1"}

// A Journal makes the appends of many logs durable with one fdatasync, by copying them
// to a file whose blocks are already written. OpenDir writes them back into the segments.
// Rounds fill one of two files while Maintain retires the other, by syncing the segments
// that it has copies of.
//
// Invariants:
//   - Every entry in the files, retired or not, equals bytes of an existing segment, or
//     lies behind its log's fence (journal_fence.go). So a replay is always harmless.
//   - An entry begins where the durable bytes of its log end. So no round depends on
//     another that is being written, and rounds may finish in any order.
//   - Log.Flush, Log.Flushed and checkpoints speak of segment files alone. A Progress
//     counts the journal too, so no log is opened before the replay.
//
// It is safe for concurrent use.
type Journal struct {
	dir      *Dir
	maxBytes int64 // of each file; 0: the journal is turned off
	workers  int   // see DirOptions.SyncWorkers
	kept     bool  // the files of the last start await their replay

	maintaining chan struct{} // holds a token while spare is changed; taken before a lane
	lanes       [journalLanes]journalLane

	mu            sync.Mutex // never held during I/O
	state         journalState
	active, spare *journalFile // swapped while spareFree
	spareFree     bool         // spare is retired, and is not being changed
	nextRound     uint64       // it never falls, since fences refer to it
	unfinished    []uint64     // admitted rounds that are not durable, ascending
	fences        map[wire.PartitionID]uint64
	stats         JournalStats
}

// A journalLane writes one round at a time.
type journalLane struct {
	token  chan struct{}  // held by the Commit that uses the lane
	ranges []journalRange // memory for its round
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
	WipeDue  bool  // see Journal.WipeDue
	Wipes    int64 // of one file each
}

// A journalRange is the part of a view's active segment that is not durable yet.
type journalRange struct {
	view *View
	from int64
	log  int // index in the argument of Commit
}

func (r journalRange) size() int64 { return r.view.tail.Size() - r.from }

// A journalRound is an admitted round, which has its number and its place in a file.
type journalRound struct {
	journal.Round
	file     vfs.File
	position int64
	ranges   []journalRange
	body     int64 // the size of their entries
}

func newJournal(d *Dir, o DirOptions) *Journal {
	j := &Journal{dir: d, workers: o.SyncWorkers, maintaining: make(chan struct{}, 1), fences: map[wire.PartitionID]uint64{}}
	j.active, j.spare = newJournalFile(d.in(journalNames[0])), newJournalFile(d.in(journalNames[1]))
	for i := range j.lanes {
		j.lanes[i].token = make(chan struct{}, 1)
	}
	if o.Journal >= 0 {
		pages := min(orDefault(o.Journal, defaultJournalBytes), maxJournalBytes) / 2 / journal.PageSize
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
	stats := j.stats
	stats.WipeDue = j.active.released || j.spare.released
	return stats
}

// Lanes returns how many calls of Commit can write at once. Further ones wait.
func (j *Journal) Lanes() int {
	if j.dir.Level() < feature.OverlappingRounds {
		return 1
	}
	return journalLanes
}

// Accepts reports whether l is worth passing to Commit, and how many bytes that would copy.
// It does not call the disk.
func (j *Journal) Accepts(l *Log) (bytes int64, ok bool) {
	r, ok := j.rangeOf(l)
	if !ok {
		return 0, false
	}
	return r.size(), true
}

// rangeOf returns what a round must copy of l. The first flush of a segment is left to
// Log.Flush, which also syncs its name, its marker and the segments before it.
func (j *Journal) rangeOf(l *Log) (r journalRange, ok bool) {
	v := l.View()
	s := v.active
	switch {
	case j.maxBytes == 0 || v.home.options.Load().Synced:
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
	lane := j.takeLane()
	defer func() { <-j.lanes[lane].token }()
	if err := j.dir.usable(); err != nil {
		return err
	}
	round := j.admit(lane, logs, ends)
	defer clear(j.lanes[lane].ranges)
	written, err := j.write(round)
	if isDiskFull(err) { // a copy-on-write file system needs space to overwrite
		j.setState(journalStopped)
		return nil
	}
	for _, r := range written {
		raise(&r.view.active.journaledTo, r.view.tail.Size())
		ends[r.log] = r.view.End()
		logs[r.log].flush.noteDurable(r.view)
	}
	return j.settle(err)
}

// takeLane returns a lane whose token the caller now holds.
func (j *Journal) takeLane() int {
	for i := range j.Lanes() {
		select {
		case j.lanes[i].token <- struct{}{}:
			return i
		default:
		}
	}
	j.lanes[0].token <- struct{}{}
	return 0
}

// awaitRounds waits until no round below a number is being written.
func (j *Journal) awaitRounds(below uint64) {
	for i := range j.lanes {
		j.mu.Lock()
		finished := len(j.unfinished) == 0 || j.unfinished[0] >= below
		j.mu.Unlock()
		if finished {
			return
		}
		j.lanes[i].token <- struct{}{}
		<-j.lanes[i].token
	}
}

// admit returns the round of the ranges that fit into the active file; it may have none.
// It takes the views under mu, so that a fence cannot miss a segment that was just sealed.
func (j *Journal) admit(lane int, logs []*Log, ends []wire.Offset) journalRound {
	j.mu.Lock()
	defer j.mu.Unlock()
	ranges, body := j.lanes[lane].ranges[:0], int64(0)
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
	j.lanes[lane].ranges = ranges
	if j.state == journalAbsent && len(ranges) > 0 {
		j.state = journalWanted
	}
	if j.state != journalOpen {
		j.stats.Missing = j.stats.Missing || len(ranges) > 0
		return journalRound{}
	}
	if !j.active.fits(body) && j.spareFree {
		j.active.filled = true
		j.swapFiles()
	}
	for !j.active.fits(body) {
		last := len(ranges) - 1
		body -= journal.EntryHeaderSize + ranges[last].size()
		ranges = ranges[:last]
		j.stats.Full++
	}
	return j.place(lane, ranges, body)
}

// place numbers a round and reserves its space in the active file. It needs mu.
func (j *Journal) place(lane int, ranges []journalRange, body int64) journalRound {
	number := journal.Round{Number: j.nextRound, DurableBelow: j.nextRound}
	if len(j.unfinished) > 0 {
		number.DurableBelow = j.unfinished[0]
	}
	if len(ranges) == 0 || number.Number-number.DurableBelow > journal.MaxOverlap {
		return journalRound{}
	}
	j.unfinished = append(j.unfinished, number.Number)
	j.nextRound++
	for _, r := range ranges {
		j.active.track(r.view.active, r.view.tail.Size(), number.Number)
	}
	position := j.active.reserve(body)
	return journalRound{Round: number, file: j.active.handles[lane], position: position, ranges: ranges, body: body}
}

// swapFiles needs mu.
func (j *Journal) swapFiles() {
	j.active.endRound = j.nextRound
	j.active, j.spare = j.spare, j.active
	j.spareFree = false
}

// write returns those of the round's ranges that it has made durable. A round that
// fails stays unfinished, so that no later one vouches for it.
func (j *Journal) write(round journalRound) ([]journalRange, error) {
	if len(round.ranges) == 0 {
		return nil, nil
	}
	buf := buffers.Get(int(journal.RoundSize(round.body)))
	defer buf.Release()
	body, copied := buf.B[:0], round.ranges[:0]
	for _, r := range round.ranges {
		grown := body[:len(body)+journal.EntryHeaderSize+int(r.size())]
		if r.readEntry(grown[len(body):]) {
			body, copied = grown, append(copied, r)
			continue
		}
		// An entry without batches keeps the round from being empty, which would leave a gap.
		r.entry(nil).PutHeader(grown[len(body):])
		body = grown[:len(body)+journal.EntryHeaderSize]
	}
	sealed := journal.Seal(body, round.Round)
	_, err := round.file.WriteAt(sealed, round.position)
	if err == nil && !mem.Mutant("journal round not synced") {
		err = syncFile(round.file)
	}
	if err != nil {
		return nil, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unfinished = slices.DeleteFunc(j.unfinished, func(n uint64) bool { return n == round.Number })
	j.stats.Rounds++
	j.stats.Flushes += int64(len(copied))
	j.stats.Bytes += int64(len(sealed))
	return copied, nil
}

func (r journalRange) entry(batches []byte) journal.Entry {
	s := r.view.active
	return journal.Entry{ID: s.home.id, Base: s.base, Position: r.from, Data: batches}
}

// readEntry fills dst from memory, and reports whether the batches are intact.
// The kernel may have dropped pages that it failed to write, which Flush will report.
func (r journalRange) readEntry(dst []byte) bool {
	s, e := r.view.active, r.entry(dst[journal.EntryHeaderSize:])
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

// raise sets a position to at least to.
func raise(position *atomic.Int64, to int64) {
	for was := position.Load(); was < to && !position.CompareAndSwap(was, to); {
		was = position.Load()
	}
}
