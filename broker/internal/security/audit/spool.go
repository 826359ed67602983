package audit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	// With so many bytes waiting on the disk, or batches in memory, audited access is refused.
	// The spool takes as much again for the events that cannot be refused.
	maxSpoolBytes, maxInMemory = 256 << 20, 4
	// minFileBytes is charged for a smaller file, which bounds their number.
	minFileBytes = 64 << 10

	overdueAfter = 30 * time.Second
)

// A spool is the queue of batches that wait to be committed. Each has a file in Config.Dir.
type spool struct {
	queue    []*sealed
	bytes    int64 // charged for the stored batches
	inMemory int   // the other batches
	failure  error // of the last flush that used the disk
}

// A sealed batch takes no more events. Only flush changes it.
type sealed struct {
	id     batchID
	since  time.Duration
	log    *eventLog // nil for a recovered batch, or without a spool
	batch  *batch    // until it has become lines
	lines  []line    // nil while they are only in the file
	charge int64     // in spool.bytes; 0 until it is stored

	repaired *[]byte // replaces the file; see Trail.repair
	resent   resendState
}

func (s *sealed) recovered() bool { return s.log == nil && s.charge > 0 }

// A batchID orders the batches of a stream. Each run of a broker has streams of its own, whose
// names begin with the version of the metadata, so that they sort by age whatever the clock says.
type batchID struct {
	stream string
	number int64
}

func (t *Trail) fileOf(id batchID) string {
	return path.Join(t.Dir, fmt.Sprintf("audit-%s.%012d", id.stream, id.number))
}

func (t *Trail) seedOf(id batchID) uint32 { return nameSum(t.fileOf(id)) }

func parseFileName(name string) (id batchID, ok bool) {
	name, ok = strings.CutPrefix(name, "audit-")
	stream, digits, _ := strings.Cut(name, ".")
	number, err := strconv.ParseInt(digits, 10, 64)
	return batchID{stream, number}, ok && err == nil && len(digits) == 12
}

// below reports whether the spool is below that multiple of its limits.
func (s *spool) below(factor float64) bool {
	return float64(s.bytes) < factor*maxSpoolBytes && float64(s.inMemory) < factor*maxInMemory
}

// charge changes the size of the spool, under the recorder's lock.
func (r *recorder) charge(bytes int64, inMemory int) {
	r.spool.bytes += bytes
	r.spool.inMemory += inMemory
	r.behind.Store(!r.spool.below(1))
}

// Behind reports that audited reads and writes must be refused, since too many events wait,
// the disk fails, or no other broker takes a copy.
func (t *Trail) Behind() bool {
	return t.recorder.behind.Load() || t.recorder.syncer.failing.Load() || t.sender.failing.Load()
}

// Recover finds the batches and copies that are on the disk at the start. Call it before any other method.
func (t *Trail) Recover() error {
	entries, err := t.FS.ReadDir(t.Dir)
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		if id, ok := parseFileName(e.Name); ok && !e.Dir {
			s := &sealed{id: id, since: t.Now().Mono, charge: max(e.Size, minFileBytes)}
			r.spool.queue = append(r.spool.queue, s)
			r.charge(s.charge, 0)
			t.scheduleFlush()
		} else if id, ok := parseCopyName(e.Name); ok && !e.Dir {
			t.copies.reserve(id, e.Size)
		} else if e.Name == probeFile || strings.HasPrefix(e.Name, "audit-") && strings.HasSuffix(e.Name, tempSuffix) {
			t.FS.Remove(path.Join(t.Dir, e.Name)) // or else the next run does
		}
	}
	t.copies.task.Wake()
	return err
}

// spools reports whether a new batch gets a file.
func (t *Trail) spools() bool {
	return t.FS != nil && !t.recorder.flusher.closed
}

// begin adds a tally to b. The first one gives b its name and its log.
func (t *Trail) begin(b *batch, r wire.AuditRecord) *tally {
	if b.id.stream == "" {
		b.id.stream = fmt.Sprintf("%016x-%v-%v", t.Image().Version(), t.Incarnation, t.NewID())
	}
	if len(b.tallies) == 0 {
		b.begun = t.Now().Mono
	}
	if len(b.tallies) == 0 && t.spools() {
		b.log = newEventLog(t.FS, t.fileOf(b.id), b.id)
	}
	return b.begin(r)
}

// seal queues b, unless it is empty, and replaces it by the next batch of its stream.
func (t *Trail) seal(b *batch) {
	if len(b.tallies) == 0 {
		return
	}
	r := &t.recorder
	r.spool.queue = append(r.spool.queue, &sealed{id: b.id, since: t.Now().Mono, log: b.log, batch: new(*b)})
	r.charge(0, 1)
	r.task.Wake()
	if b.log != nil && (b == &r.batch || b.log.usable()) { // an old failure of the repeats must not refuse anything now
		b.log.setCopyState(copying)
		r.syncer.sealed = append(r.syncer.sealed, b.log)
		r.syncer.task.Wake()
	}
	*b = batch{id: batchID{b.id.stream, b.id.number + 1}}
}

// pack turns a batch into lines. If the disk or all copies have failed, they include its notices.
func (s *sealed) pack(failed bool) {
	if s.batch != nil {
		s.lines = s.batch.lines(failed)
		s.batch = nil
		s.log.close()
	}
}

// store durably replaces the log of a packed batch by its lines, and frees their memory.
func (t *Trail) store(s *sealed) error {
	if s.log == nil || s.charge > 0 {
		return nil
	}
	file := encodeLines(s.log.seed, s.lines)
	if err := storage.ReplaceFile(t.FS, s.log.name, file); err != nil {
		return err
	}
	s.lines = nil
	s.charge = max(int64(len(file)), minFileBytes)
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	t.recorder.charge(s.charge, -1)
	return nil
}

// decode returns the lines of a batch's file. Damage, or a file that is missing, becomes a record.
func (t *Trail) decode(id copyID, file []byte, missing bool) []line {
	lines, intact := decodeFile(t.seedOf(id.batchID), file)
	if intact && !missing {
		return lines
	}
	gap := wire.AuditRecord{Time: t.time(), Node: id.origin, Principal: Broker, Action: "audit.gap", Outcome: "unknown",
		Detail: "events that waited on the broker's disk are damaged or missing"}
	return append(lines, line{gapLine, appendLine(nil, gap)})
}

// readFile returns a file without its padding. It syncs the file first,
// so that a power loss cannot renumber lines that are committed in part.
func readFile(disk vfs.FS, name string) ([]byte, error) {
	f, err := disk.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err = errors.Join(err, f.Sync()); err != nil {
		return nil, err
	}
	file, err := io.ReadAll(io.NewSectionReader(f, 0, size))
	return withoutPadding(file), err
}

// remove drops s, the first batch of the queue, once it is committed.
func (t *Trail) remove(s *sealed) {
	if s.log != nil || s.charge > 0 {
		t.FS.Remove(t.fileOf(s.id)) // if the file stays, the next run finds it committed
	}
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spool.queue[0] = nil
	r.spool.queue = r.spool.queue[1:]
	if s.charge > 0 {
		r.charge(-s.charge, 0)
	} else {
		r.charge(0, -1)
	}
}

// Health reports events that are not committed in time, or that a crash or a lost disk would lose.
func (t *Trail) Health(report *health.Report) {
	if cause := strings.Trim(t.copyFailure()+"; "+t.resendFailure(), "; "); cause != "" {
		report.Warning("audit_copy_failing", cause, "teralog cluster status")
	}
	if cause := t.copies.stuck.Load(); cause != nil && *cause != "" {
		report.Warning("audit_behind", *cause, "teralog cluster status")
	}
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := cmp.Or(r.syncer.err, r.spool.failure); err != nil {
		cause := fmt.Sprintf("node %d cannot keep its audit events on the disk: %v", t.Node, err)
		if r.syncer.err != nil {
			cause += "; it refuses any audited read or write"
		}
		report.Warning("audit_spool_failing", cause, "teralog cluster status")
	}
	switch {
	case r.behind.Load():
		cause := fmt.Sprintf("node %d refuses audited reads and writes, because too many of its audit events wait to be committed", t.Node)
		report.Problem("audit_behind", cause, "teralog topic describe @audit")
	case len(r.spool.queue) > 0 && t.Now().Mono-r.spool.queue[0].since > overdueAfter:
		cause := fmt.Sprintf("audit events of node %d have waited for over %v to be committed", t.Node, overdueAfter)
		report.Warning("audit_behind", cause, "teralog topic describe @audit")
	}
}
