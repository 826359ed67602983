package audit

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

func writeTo(topic string) dataplane.Access { return dataplane.Access{Op: wire.OpWrite, Topic: topic} }

// newGatedTrail returns a trail whose callers wait for a task to sync their events.
func newGatedTrail(h *nodetest.Host) *Trail {
	trail := newTrail(h)
	trail.Manual = false
	return trail
}

// readAhead records a read of a topic with audit.flush=ahead, and returns its gate.
func readAhead(trail *Trail, ranges ...dataplane.OffsetRange) *transport.Gate {
	who := &admission.Caller{Principal: "ann", Gate: new(transport.Gate)}
	trail.Access(who, dataplane.Access{Op: wire.OpRead, Topic: "t", Ranges: ranges, Ahead: true})
	return who.Gate
}

func TestSteadyReaderWaitsOnlyAtFirst(t *testing.T) {
	f := func(step wire.Offset, interval time.Duration) {
		t.Helper()
		h := nodetest.New(t)
		trail := newGatedTrail(h)
		syncs, began := 0, h.Now().Mono
		onSpool(h, vfs.OpSync, func() error { syncs++; return nil })
		const reads, warmUp = 200, 20
		for n := range wire.Offset(reads) {
			if waits := !isOpen(readAhead(trail, offsets(3, n*step, n*step+step-1))); waits != (n == 0) {
				t.Fatalf("%d offsets each %v: read %d waits: %t", step, interval, n, waits)
			}
			if h.Advance(interval); n == warmUp {
				syncs = 0
			}
		}
		if seconds := int((h.Now().Mono - began) / time.Second); syncs > 2*seconds+4 {
			t.Errorf("%d offsets each %v: %d syncs in %d s", step, interval, syncs, seconds)
		}
		if got := trail.recorder.unnoticed; got != 1 {
			t.Errorf("%d waits are counted", got)
		}
		for _, r := range stored(h, trail) {
			if r.Outcome != "ok" || r.Widened {
				t.Errorf("without a fault, got %+v", r)
			}
		}
	}
	f(1, 100*time.Millisecond)
	f(100_000, 100*time.Millisecond)
	f(50, 3*time.Second)
}

func TestIdleReaderRenewsNothing(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	readAhead(trail, offsets(0, 0, 0))
	h.Advance(2 * flushInterval)
	writes := 0
	onSpool(h, vfs.OpWrite, func() error { writes++; return nil })
	h.Advance(noticeLifetime)
	if r := &trail.recorder; writes > 0 || len(r.notices)+r.windows+len(spoolFiles(h)) > 0 {
		t.Errorf("%d writes, %d notices, %d windows and the files %q", writes, len(r.notices), r.windows, spoolFiles(h))
	}
	if h.Advance(2 * flushInterval); trail.recorder.flusher.scheduled {
		t.Error("a timer is left")
	}
}

// Readers move, seek and pause, and the disk is slow or fails. Each disk operation is a point of a power loss.
func TestPowerLossAtAnyPointMissesNoRead(t *testing.T) {
	f := func(seed uint64, failure error) {
		h := nodetest.New(t)
		trail, random := newGatedTrail(h), rand.New(rand.NewPCG(seed, 0))
		type read struct {
			dataplane.OffsetRange
			gate *transport.Gate
		}
		var reads []read
		type moment struct {
			disk      *vfs.MemFS
			delivered []read
		}
		var moments []moment
		var next [2]wire.Offset
		step := func() {
			partition := random.Int32N(2)
			if random.IntN(15) == 0 {
				next[partition] += 1_000_000
			}
			r := offsets(partition, next[partition], next[partition]+wire.Offset(random.IntN(200)))
			next[partition] = r.Last + 1
			reads = append(reads, read{r, readAhead(trail, r)})
			if random.IntN(4) == 0 {
				moments = append(moments, moment{h.FS.Clone(), slices.DeleteFunc(slices.Clone(reads), func(r read) bool { return !isOpen(r.gate) })})
			}
		}
		onSpool(h, vfs.OpSync, func() error {
			if random.IntN(2) == 0 { // during the sync
				step()
			}
			if random.IntN(6) == 0 {
				return failure
			}
			return nil
		})
		for range 40 {
			step()
			h.Advance(time.Duration(random.IntN(3)*random.IntN(200)) * time.Millisecond)
		}
		h.FS.BeforeOp(nil)
		for _, m := range moments {
			records := restart(h, m.disk.Crash(vfs.CrashNone))
			for _, r := range m.delivered {
				covers := func(a wire.AuditRecord) bool {
					return a.Principal == "ann" && a.Action == "read" && a.Covers(r.Partition, r.First) && a.Covers(r.Partition, r.Last)
				}
				if !slices.ContainsFunc(records, covers) {
					t.Fatalf("seed %d, error %v: no record has %+v: %+v", seed, failure, r.OffsetRange, records)
				}
			}
		}
	}
	for seed := range uint64(3) {
		f(seed, nil)
		f(seed, syscall.EIO)
	}
}

func TestNoticeOverstatesOnlyAFewSeconds(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	const perSecond, seconds = 10_000, 30
	for n := range wire.Offset(10 * seconds) {
		readAhead(trail, offsets(0, n*perSecond/10, (n+1)*perSecond/10-1))
		h.Advance(100 * time.Millisecond)
	}
	notices := slices.DeleteFunc(restart(h, h.FS.Clone()), func(r wire.AuditRecord) bool { return r.Outcome != "unknown" })
	if len(notices) != 1 {
		t.Fatalf("got %+v, want one notice", notices)
	}
	n := notices[0]
	if !n.Widened || n.Detail != interruptedRead || !n.Covers(0, seconds*perSecond) || n.Covers(0, (seconds-3)*perSecond) || n.Covers(0, (seconds+6)*perSecond) {
		t.Errorf("got %+v", n)
	}
}

func TestAccessBeyondTheLimitsWaits(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	for round := range wire.Offset(2) {
		for n := range wire.Offset(windowsPerPartition + 1) {
			at := n<<20 + round
			if waits := !isOpen(readAhead(trail, offsets(0, at, at))); waits != (round == 0 || n == windowsPerPartition) {
				t.Errorf("offset %d waits: %t", at, waits)
			}
		}
		h.Settle()
	}
	for n := range maxNotices + 10 {
		trail.Access(ann, dataplane.Access{Op: wire.OpRead, Topic: fmt.Sprint(n), Ahead: true})
	}
	if got := len(trail.recorder.notices); got != maxNotices {
		t.Errorf("%d notices", got)
	}
}

func TestWriteWaitsForANoticeWithItsOffsets(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	f := func(r dataplane.OffsetRange, wantWait bool) {
		t.Helper()
		gate, end := trail.BeginWrite(ann, dataplane.Access{Op: wire.OpWrite, Topic: "t", Ranges: []dataplane.OffsetRange{r}, Ahead: true})
		defer end()
		if waits := !isOpen(gate); waits != wantWait {
			t.Errorf("%+v waits: %t", r, waits)
		}
		h.Settle()
	}
	f(offsets(0, 10, 19), true)
	f(offsets(0, 100, 109), false) // others have written meanwhile
	f(offsets(1, 0, 0), true)
	f(offsets(0, 110, 10_000), true)
}

func TestFileIsPadded(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	var sizes []int64
	for n := range 3 {
		readTopics(trail, n, n+1)
		file, err := h.FS.Open(spoolFiles(h)[0], vfs.ReadWrite)
		h.Must(err)
		content, err := io.ReadAll(io.NewSectionReader(file, 0, 1<<20))
		h.Must(err)
		h.Must(file.Close())
		sizes = append(sizes, int64(len(content)))
		if !bytes.HasSuffix(content, []byte{padByte}) {
			t.Errorf("the file ends in %x", content[len(content)-1])
		}
	}
	if sizes[0] != sizes[2] {
		t.Errorf("the file grows: sizes %d", sizes)
	}
	wantReads(t, restart(h, h.FS.Clone()), 3)
}

// Brokers below level 6 wrote no padding.
func TestUnpaddedFileIsRead(t *testing.T) {
	h := nodetest.New(t)
	readTopics(newTrail(h), 0, 3)
	disk, name := h.FS.Clone(), spoolFiles(h)[0]
	file, err := disk.Open(name, vfs.Read)
	h.Must(err)
	content, err := io.ReadAll(io.NewSectionReader(file, 0, 1<<20))
	h.Must(err)
	h.Must(file.Close())
	for content[len(content)-1] == padByte {
		content = content[:len(content)-1]
	}
	h.Must(storage.ReplaceFile(disk, name, content))
	wantReads(t, restart(h, disk), 3)
}

func TestRareWriterToABusyPartitionDoesNotWait(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	for n := range wire.Offset(10) {
		a := dataplane.Access{Op: wire.OpWrite, Topic: "t", Ranges: []dataplane.OffsetRange{offsets(0, n*100_000, n*100_000)}, Ahead: true}
		gate, end := trail.BeginWrite(ann, a)
		if waits := !isOpen(gate); waits != (n < 2) {
			t.Errorf("write %d waits: %t", n, waits)
		}
		trail.Access(ann, a)
		end()
		h.Advance(2 * flushInterval)
	}
}

func TestCloseKeepsTheNoticeOfAnEventThatItCannotSync(t *testing.T) {
	h := nodetest.New(t)
	trail := newGatedTrail(h)
	trail.recorder.flusher.nextFlush = h.Now().Mono + flushInterval
	readAhead(trail, offsets(0, 0, 0))
	h.Settle()
	trail.rotate()
	if !isOpen(readAhead(trail, offsets(0, 1, 1))) {
		t.Fatal("the read waits")
	}
	onSpool(h, vfs.OpOpen, func() error { return syscall.ENOSPC })
	trail.Close()
	if all := restart(h, h.FS.Clone()); !slices.ContainsFunc(all, func(r wire.AuditRecord) bool { return r.Covers(0, 1) }) {
		t.Errorf("records %+v", all)
	}
}

// The sample is what released brokers store in the spool. Never change it.
func TestFrozenWriteNotice(t *testing.T) {
	var y tally
	y.Detail = "was writing when the broker or its disk failed"
	if !y.isWriteNotice() {
		t.Fatalf("%q no longer marks the notice of a write", y.Detail)
	}
}
