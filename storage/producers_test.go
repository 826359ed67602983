package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// TestProducersAfterRetention: a producer's batches are deleted, its state is not.
func TestProducersAfterRetention(t *testing.T) {
	fs := vfs.NewMemFS(1)
	o := Options{SegmentBytes: 500, RetentionBytes: 600, SnapshotBytes: 100}
	l := newTestLog(t, fs, o)
	send := func(l *Log, seq int32, mark int) (Appended, bool, error) {
		b := maker{producer: 7, seq: seq, mark: mark}.batch(t)
		dup, isDup, err := l.Producers().Stage(b, l.View().End(), at(1000))
		if err != nil || isDup {
			return dup, isDup, err
		}
		defer l.producers.Commit()
		return mustAppend(t, l, 1000, b), false, nil
	}
	for seq := range int32(10) {
		if _, _, err := send(l, seq, int(seq)); err != nil {
			t.Fatal(err)
		}
	}
	p := mustPoint(t, l)
	for i := range 40 {
		mustAppend(t, l, 2000, maker{value: 50, mark: i}.batch(t))
	}
	for l.Retain(at(3000), l.View().End()) {
		p = mustPoint(t, l)
		if _, err := l.Reclaim(); err != nil {
			t.Fatal(err)
		}
	}
	if l.View().Start() < 10 {
		t.Fatalf("the producer's batches are still there: start %d", l.View().Start())
	}
	check := func(how string, l *Log) {
		t.Helper()
		if dup, isDup, err := send(l, 9, 9); !isDup || dup.First != 9 || err != nil {
			t.Fatalf("%s: repeat of the last batch: %+v, %v, %v", how, dup, isDup, err)
		}
		if a, isDup, err := send(l, 10, 10); isDup || err != nil || a.First < 50 {
			t.Fatalf("%s: the next batch: %+v, %v, %v", how, a, isDup, err)
		}
	}
	check("crashed", reopen(t, fs.Crash(vfs.CrashNone), o, &p))
	check("restarted", reopenClean(t, fs, o, closeLog(t, l)))
}

// TestProducerSnapshots damages snapshots in every way: recovery comes to the
// same state from an older one, or from the log alone.
func TestProducerSnapshots(t *testing.T) {
	fs := vfs.NewMemFS(1)
	o := Options{SegmentBytes: 2000, SnapshotBytes: 500}
	l := newTestLog(t, fs, o)
	rnd := rand.New(rand.NewPCG(1, 1))
	seqs := map[wire.ProducerID]int32{}
	var p Point
	for i := range 60 {
		id := wire.ProducerID(1 + rnd.IntN(4))
		b := maker{producer: id, seq: seqs[id], mark: i}.batch(t)
		seqs[id]++
		if _, dup, err := l.Producers().Stage(b, l.View().End(), at(int64(i))); dup || err != nil {
			t.Fatal(dup, err)
		}
		mustAppend(t, l, int64(i), b)
		l.producers.Commit()
		if i%7 == 0 {
			p = mustPoint(t, l)
		}
	}
	l.Flush()
	want := l.producers.Encode(orders3, 0)
	if len(l.snapshots) != 3 {
		t.Fatalf("snapshots %v are kept, want two and one for the next checkpoint to remove", l.snapshots)
	}
	f := func(how string, spoil func(disk *vfs.MemFS, name string)) {
		t.Helper()
		for sound := range l.snapshots {
			disk := fs.Clone()
			for _, at := range l.snapshots[sound:] {
				spoil(disk, segmentName(logDir, at, snapshotSuffix))
			}
			again := reopen(t, disk, o, &p)
			if got := again.producers.Encode(orders3, 0); !bytes.Equal(got, want) {
				t.Fatalf("%s: state\n%x, want\n%x", how, got, want)
			}
		}
	}
	put := func(b []byte) func(*vfs.MemFS, string) {
		return func(disk *vfs.MemFS, name string) { putFile(t, disk, name, b) }
	}
	good := fileBytes(t, fs, segmentName(logDir, l.snapshots[2], snapshotSuffix))
	f("as they are", func(*vfs.MemFS, string) {})
	f("missing", func(disk *vfs.MemFS, name string) { disk.Remove(name) })
	f("empty", put(nil))
	f("torn", put(good[:len(good)/2]))
	f("ones", put(bytes.Repeat([]byte{0xff}, 100)))
	f("of another offset", put(fileBytes(t, fs, segmentName(logDir, l.snapshots[0], snapshotSuffix))))
	f("of another partition", func(disk *vfs.MemFS, name string) {
		for _, at := range l.snapshots {
			if name == segmentName(logDir, at, snapshotSuffix) {
				putFile(t, disk, name, statefile.SnapshotFile.Encode(producer.New(o.producerLimits()).Encode(wire.PartitionID{Topic: 4243}, at)))
			}
		}
	})
	f("newer than the end", func(disk *vfs.MemFS, _ string) {
		putFile(t, disk, segmentName(logDir, 1000, snapshotSuffix), statefile.SnapshotFile.Encode(producer.New(o.producerLimits()).Encode(orders3, 1000)))
	})
}

// TestSnapshotBeforeDeletion: a restart forgets that a roll asked for a snapshot.
// One is taken all the same before the batches that it replaces may go.
func TestSnapshotBeforeDeletion(t *testing.T) {
	fs := vfs.NewMemFS(1)
	l := newTestLog(t, fs, Options{})
	b := maker{producer: 7, mark: 1}.batch(t)
	if _, _, err := l.Producers().Stage(b, 0, at(1)); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, 1, b)
	l.producers.Commit()
	if rolled, err := l.RollIdle(at(1 << 50)); !rolled || err != nil {
		t.Fatal(rolled, err)
	}
	l = reopen(t, fs.Clone(), Options{}, nil)
	fs = l.home.fs.(*vfs.MemFS)
	mustAppend(t, l, 2, maker{}.batch(t))
	l.Flush()
	if err := l.Trim(1); err != nil {
		t.Fatal(err)
	}
	p := mustPoint(t, l)
	if n, err := l.Reclaim(); n != 1 || err != nil {
		t.Fatalf("reclaimed %d: %v", n, err)
	}
	l = reopen(t, fs.Crash(vfs.CrashNone), Options{}, &p)
	again := maker{producer: 7, mark: 1}.batch(t)
	if dup, isDup, err := l.Producers().Stage(again, 2, at(3)); !isDup || dup.First != 0 || err != nil {
		t.Fatalf("the batch was let in twice: %+v, %v, %v", dup, isDup, err)
	}
}

// TestStaleSnapshots: old snapshots go, never by a call of the owner, and the log knows
// of each that is there, though removals fail: a truncation must find them all.
func TestStaleSnapshots(t *testing.T) {
	fs := vfs.NewMemFS(1)
	l := newTestLog(t, fs, Options{SnapshotBytes: 1})
	for i, want := range []int{1, 2, 3, 3, 4, 5, 3, 3} {
		b := maker{producer: 1, seq: int32(i)}.batch(t)
		if _, _, err := l.Producers().Stage(b, l.View().End(), at(1)); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, 1, b)
		l.producers.Commit()
		if want > 3 {
			fs.Fail("remove", 1, errors.New("not now"))
		}
		p, err := l.Checkpoint(at(1)).Run()
		if err != nil {
			t.Fatal(err)
		}
		fs.Heal()
		fs.AfterOp(func(op vfs.Op) { t.Errorf("the owner calls the disk: %v", op) })
		l.Checkpointed(p)
		fs.AfterOp(nil)
		var there []wire.Offset
		for at := range l.View().End() + 1 {
			if _, err := fs.Stat(segmentName(logDir, at, snapshotSuffix)); err == nil {
				there = append(there, at)
			}
		}
		if len(there) != want || !slices.Equal(there, l.snapshots) {
			t.Fatalf("point %d: snapshots %v are there, %v are known; want %d", i, there, l.snapshots, want)
		}
	}
}
