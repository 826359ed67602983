package storage

import (
	"io"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// saveProgress reports whether the first log's recovery point has followed its flushes.
func (r *journalRig) saveProgress() bool {
	g, ok := r.logs[0].Progress()
	if !ok {
		return false
	}
	refused, err := r.dir.SaveProgress(nil, []Progress{g})
	r.must(err)
	return len(refused) == 0
}

func (r *journalRig) reopen(m *vfs.MemFS) (*Dir, *Log) {
	d, err := openJournalDir(m, "/data", "next boot")
	r.must(err)
	l, err := d.OpenReplica("orders", journalID(0), Options{}, true, dirNow)
	r.must(err)
	return d, l
}

func TestLossBelowProgressIsNoTornTail(t *testing.T) {
	shorten := func(m *vfs.MemFS) error {
		b := fileBytes(t, m, journaledSegment)
		return writeSynced(m, journaledSegment, vfs.ReadWrite, b[:len(b)-10])
	}
	for _, c := range []struct {
		name string
		size int
		harm func(*vfs.MemFS) error
	}{
		{"short segment", maxJournalEntry, shorten},
		{"lost journal", 20, removeJournal},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newJournalRig(t)
			r.must(r.dir.savePoint(r.logs[0]))
			r.append(0, c.size)
			r.commit()
			r.saveProgress()
			m := r.fs.Crash(vfs.CrashNone)
			r.must(c.harm(m))
			if _, l := r.reopen(m); l.Trusted() || l.View().End() != 4 || l.Recovery().Lost != 4 {
				t.Errorf("got trusted %t and %v, want a reported loss below offset 4", l.Trusted(), l.Recovery())
			}
		})
	}
}

func TestRecoveryCompletesIndexBelowProgress(t *testing.T) {
	r := newJournalRig(t)
	r.must(r.dir.savePoint(r.logs[0]))
	for i := range int64(12) {
		mustAppend(t, r.logs[0], dirNow.Wall+i, maker{id: journalID(0), value: 1500, times: []int64{2000 + i}}.batch(t))
		r.commit()
	}
	want := r.logs[0].tail
	r.append(0, 20) // not durable
	r.saveProgress()
	m := r.fs.Crash(vfs.CrashNone)
	d, l := r.reopen(m)
	if got := l.Recovery(); !l.Trusted() || got.Point != want.End() || len(got.Rebuilt) > 0 {
		t.Errorf("got trusted %t and %v, want an intact log with its point at %d", l.Trusted(), got, want.End())
	}
	if got := l.tail; got.Len() != want.Len() || got.CRC(0) != want.CRC(0) || got.CRC(1) != want.CRC(1) {
		t.Errorf("got the index %+v, want %+v", got, want)
	}
	r.must(d.Recovered())
	closeDir(t, d, l)
	if problems, err := VerifyPath(io.Discard, m, "/data"); problems > 0 || err != nil {
		t.Errorf("got %d problems and %v, want none", problems, err)
	}
}

func TestProgressWaitsForCheckpoint(t *testing.T) {
	for name, change := range map[string]func(*journalRig){
		"new segment": func(r *journalRig) { r.must(r.logs[0].Roll()); r.append(0, 20) },
		"new epoch": func(r *journalRig) {
			b := maker{id: journalID(0)}.batch(r.t)
			_, err := r.logs[0].Append([]wire.Batch{b}, 9, dirNow)
			r.must(err)
		},
		"first producer": func(r *journalRig) {
			mustAppend(r.t, r.logs[0], dirNow.Wall, maker{id: journalID(0), producer: 7}.batch(r.t))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newJournalRig(t)
			r.must(r.dir.savePoint(r.logs[0]))
			change(r)
			r.commit()
			if r.saveProgress() {
				t.Error("the point moved without a checkpoint")
			}
			r.must(r.dir.savePoint(r.logs[0]))
			if !r.saveProgress() {
				t.Error("a second checkpoint is asked for")
			}
		})
	}
}
