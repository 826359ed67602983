package storage

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func openTestReplica(t *testing.T, fs *vfs.MemFS) (*Dir, *Log) {
	t.Helper()
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	if err != nil {
		t.Fatal(err)
	}
	var l *Log
	if d.Start().Empty {
		l, err = d.CreateReplica("orders", orders3, Options{}, true, false, at(1))
	} else {
		l, err = d.OpenReplica("orders", orders3, Options{}, true, at(1))
	}
	if err != nil {
		t.Fatal(err)
	}
	return d, l
}

func replicateEmpty(t *testing.T, l *Log, from, to wire.Offset, e wire.Epoch) {
	t.Helper()
	if _, err := l.AppendReplicated(wire.EmptyBatch(orders3, from, to, e, 1), e); err != nil {
		t.Fatal(err)
	}
}

// A range that is being sent must never show the batches that replace it.
func TestTruncateLogContinuesInANewFile(t *testing.T) {
	for cut := range wire.Offset(2) {
		d, l := openTestReplica(t, vfs.NewMemFS(1))
		replicateEmpty(t, l, 0, 1, 1)
		replicateEmpty(t, l, 1, 2, 1)
		r, err := l.View().Find(cut, 2, 1)
		if err == nil {
			err = d.TruncateLog(l, cut)
		}
		if err != nil {
			t.Fatal(err)
		}
		replicateEmpty(t, l, cut, cut+1, 2)
		sent := make([]byte, r.Len)
		if r.R.ReadAt(sent, r.Off); bytes.Equal(sent, wire.EmptyBatch(orders3, cut, cut+1, 2, 1)) {
			t.Errorf("cut at %d: the old range holds the new batch", cut)
		}
		r.Done()
	}
}

func TestReplicaEpochsSurviveRestart(t *testing.T) {
	const epochs = 6000
	fs := vfs.NewMemFS(1)
	d, l := openTestReplica(t, fs)
	for e := range wire.Epoch(epochs) {
		replicateEmpty(t, l, wire.Offset(e), wire.Offset(e+1), e)
	}
	l.NoteEpoch(epochs + 5) // it led without writing
	if err := d.savePoint(l); err != nil {
		t.Fatal(err)
	}
	replicateEmpty(t, l, epochs-1, epochs+3, epochs-1) // begins below the end, and is clipped
	_, l = openTestReplica(t, fs.Clone())
	if v := l.View(); v.End() != epochs+3 || v.EpochBefore(v.End()) != epochs-1 || v.EpochBefore(1) != 0 {
		t.Fatalf("the log ends at %d in epoch %d", v.End(), v.EpochBefore(v.End()))
	}
}

// A reader that took its view before a truncation must not lose its position.
func TestViewFromBeforeATruncation(t *testing.T) {
	d, l := openTestReplica(t, vfs.NewMemFS(1))
	for offset := range wire.Offset(3) {
		b := maker{}.batch(t)
		b.Stamp(offset, 1, 1, false)
		if _, err := l.AppendReplicated(b, 1); err != nil {
			t.Fatal(err)
		}
	}
	old := l.View()
	if err := d.TruncateLog(l, 2); err != nil {
		t.Fatal(err)
	}
	_, byOffset := old.Find(0, 2, 1)
	_, cached := old.FindCached(1, 2, 1)
	_, _, byTime := old.FindTime(EventTime, 1000, 2, nil)
	for _, err := range []error{byOffset, cached, byTime} {
		if !wire.CodeOf(err).Retriable() {
			t.Errorf("got %v, want a retriable error", err)
		}
	}
}

// Segments that vanish before a log's first recovery point must not pass for a trim.
func TestFirstSegmentsLostBeforeAnyRecoveryPoint(t *testing.T) {
	for lost := range wire.Offset(3) {
		fs := vfs.NewMemFS(1)
		d, l := openTestReplica(t, fs)
		other, err := d.CreateReplica("other", wire.PartitionID{Topic: orders3.Topic + 1}, Options{}, true, false, at(1))
		if err == nil {
			err = d.SavePoints([]Point{other.ResetPoint(5)})
		}
		for offset := range wire.Offset(3) {
			replicateEmpty(t, l, offset, offset+1, 1)
			err = errors.Join(err, l.Roll())
		}
		fs = fs.Clone()
		for base := range lost {
			err = errors.Join(err, fs.Remove(segmentName(l.home.path, base, logSuffix)))
		}
		if err != nil {
			t.Fatal(err)
		}
		_, l = openTestReplica(t, fs)
		if v := l.View(); v.Start() != 0 || (v.End() == 3 && len(v.Damage()) == 0) != (lost == 0) || lost > 0 && l.Trusted() {
			t.Errorf("%d lost: the log is %d to %d, damage %v, trusted %v", lost, v.Start(), v.End(), v.Damage(), l.Trusted())
		}
	}
}

// However a log got its start, recovery tells that from a loss without recovery points.
func TestFirstSegmentsLostWithTheRecoveryPoints(t *testing.T) {
	for how, start := range map[string]wire.Offset{"new": 0, "swap": 0, "trim": 2, "interrupted trim": 2, "restart": 2} {
		for lost := range wire.Offset(3) {
			fs := vfs.NewMemFS(1)
			d, l := openTestReplica(t, fs)
			var err error
			if how == "restart" {
				err = d.RestartLog(l, start, nil)
			}
			for offset := l.View().End(); offset < 5; offset++ {
				replicateEmpty(t, l, offset, offset+1, 1)
				err = errors.Join(err, l.Roll())
			}
			l.SetHighWatermark(5)
			_, flushErr := l.Flush()
			err = errors.Join(err, flushErr, l.Trim(start), d.savePoint(l))
			if how == "swap" {
				w, err := l.View().Rewrite(3, 4)
				noError(t, err)
				noError(t, errors.Join(w.Copy(4), w.Finish(), l.Swap(w)))
				w.Close()
			}
			if how == "interrupted trim" {
				fs = fs.Clone()
				openTestReplica(t, fs)
			} else if err == nil {
				_, err = l.Reclaim()
			}
			fs = fs.Clone()
			for n := range lost {
				err = errors.Join(err, fs.Remove(segmentName(l.home.path, start+n, logSuffix)))
			}
			if err = errors.Join(err, fs.Remove(d.in(pointsName))); err != nil {
				t.Fatal(err)
			}
			_, l = openTestReplica(t, fs)
			if v := l.View(); v.Start() != start || v.End() != 5 || (len(v.Damage()) == 0) != (lost == 0) {
				t.Errorf("%s, %d lost: the log is %d to %d, damage %v", how, lost, v.Start(), v.End(), v.Damage())
			}
		}
	}
}

// A full disk at any step, and then no descriptor to clean up, is still only a shortage.
func TestCreateUnderTwoShortages(t *testing.T) {
	for step := 1; step <= 30; step++ {
		fs := vfs.NewMemFS(1)
		d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: 1 << 20, NewID: func() wire.UUID { return wire.UUID{1} }})
		if err != nil {
			t.Fatal(err)
		}
		fs.Fail([]string{vfs.OpOpen, vfs.OpWrite, vfs.OpRename}[step%3], (step+2)/3, syscall.ENOSPC)
		for nth := 1; nth <= 4; nth++ {
			fs.Fail(vfs.OpRemove+":partition-", nth, syscall.EMFILE)
		}
		_, err = d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
		if fs.Heal(); Shortage(err) {
			_, err = d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
		}
		if err != nil {
			t.Errorf("step %d: %v", step, err)
		}
	}
}

// A repair asks for the epochs that the history names, and no donor has one that is too new.
func TestMissingSegmentKeepsNoUnconfirmedEpoch(t *testing.T) {
	fs := vfs.NewMemFS(1)
	_, l := openTestReplica(t, fs)
	replicateEmpty(t, l, 0, 3, 0)
	if err := l.SetEpoch(1); err != nil { // it led without writing
		t.Fatal(err)
	}
	replicateEmpty(t, l, 3, 7, 0)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	fs = fs.Clone()
	if err := fs.Remove(segmentName(l.home.path, 0, logSuffix)); err != nil {
		t.Fatal(err)
	}
	_, l = openTestReplica(t, fs)
	if v := l.View(); v.End() != 7 || v.EpochBefore(7) != 0 {
		t.Fatalf("the log ends at %d in epoch %d, want 7 and 0", v.End(), v.EpochBefore(v.End()))
	}
}

func TestRetriedTruncationShortensTheFile(t *testing.T) {
	fs := vfs.NewMemFS(1)
	_, l := openTestReplica(t, fs)
	replicateEmpty(t, l, 0, 1, 1)
	replicateEmpty(t, l, 1, 2, 1)
	fs.Fail(vfs.OpTruncate, 1, syscall.ENOSPC)
	if err := l.cut(1, false); !isDiskFull(err) {
		t.Fatalf("got %v, want a full disk", err)
	}
	noError(t, l.cut(1, false))
	if _, l = openTestReplica(t, fs.Clone()); l.View().End() != 1 {
		t.Errorf("the log ends at %d after a restart", l.View().End())
	}
}

func TestIndexRebuildDuringATruncationFindsNoDamage(t *testing.T) {
	d, l := openTestReplica(t, vfs.NewMemFS(1))
	replicateEmpty(t, l, 0, 1, 1)
	replicateEmpty(t, l, 1, 2, 1)
	s, size := l.active, l.tail.Size()
	f, err := l.home.files.take(s)
	noError(t, err)
	defer s.done()
	noError(t, d.TruncateLog(l, 1))
	err = s.walk(f, 0, 0, size, 2, func(wire.Batch, int64) {})
	if damage := l.home.damage.within(0, 2); err != errShortened || damage != nil {
		t.Errorf("got %v and damage %v", err, damage)
	}
}
