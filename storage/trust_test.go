package storage

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A kill at any disk operation of an append, or inside one of its writes, loses
// nothing that was counted, even if the append spans several segments.
func TestInterruptedAppendKeepsTrust(t *testing.T) {
	fs := vfs.NewMemFS(1)
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	if err != nil {
		t.Fatal(err)
	}
	l, err := d.CreateReplica("orders", orders3, Options{SegmentBytes: 4096}, true, true, at(1))
	if err != nil {
		t.Fatal(err)
	}
	replicateEmpty(t, l, 0, 1, 1)
	var batches []byte
	for offset := wire.Offset(1); len(batches) < 3*4096; offset++ {
		batches = slices.Concat(batches, wire.EmptyBatch(orders3, offset, offset+1, 1, 1))
	}
	var killed []*vfs.MemFS
	fs.AfterOp(func(op vfs.Op) {
		killed = append(killed, fs.Clone())
		if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, logSuffix) {
			torn := fs.Clone()
			f, err := torn.Open(op.Name, vfs.ReadWrite)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			size, _ := f.Size()
			if err := f.Truncate(size - 1); err != nil {
				t.Fatal(err)
			}
			killed = append(killed, torn)
		}
	})
	if _, err := l.AppendReplicated(batches, 1); err != nil || len(l.sealed) < 2 {
		t.Fatalf("%d rolls: %v", len(l.sealed), err)
	}
	for i, disk := range killed {
		if _, l := openTestReplica(t, disk); !l.Trusted() {
			t.Errorf("kill %d of %d: untrusted after %v", i, len(killed), l.Recovery())
		}
	}
}

// No recovery point names the newest segment, and the page cache is gone.
func TestLostNewestSegmentEndsTrust(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fs := vfs.NewMemFS(1)
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	must(err)
	l, err := d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
	must(err)
	f := func(after string) {
		t.Helper()
		replicateEmpty(t, l, l.View().End(), l.View().End()+1, 1)
		_, err := l.Flush()
		must(err)
		for _, lost := range []bool{false, true} {
			disk := fs.Crash(vfs.CrashNone)
			if lost {
				must(disk.Remove(l.active.name(logSuffix)))
			}
			if _, reopened := openTestReplica(t, disk); reopened.Trusted() == lost {
				t.Errorf("after %s, segment lost: %v: trusted = %v, want %v", after, lost, lost, !lost)
			}
		}
	}

	f("the creation")
	for range 3 {
		must(l.Roll())
		f("a roll")
	}
	must(d.TruncateLog(l, 1))
	f("a truncation")
	must(d.RestartLog(l, 0, nil))
	f("a restart")
	must(l.Roll())
	f("a restart and a roll")
}

// After a power cut, a file system may show zeros in place of what was not synced.
func TestZerosAfterAPowerCut(t *testing.T) {
	// A case has two batches below the recovery point, and then one in the journal.
	f := func(name string, wantTrusted bool, boot string, harm func(r *journalRig, size func() int64) (from, to int64)) {
		t.Run(name, func(t *testing.T) {
			r := newJournalRig(t)
			r.must(r.dir.savePoint(r.logs[0]))
			r.round()
			from, to := harm(r, func() int64 { return r.logs[0].View().tail.Size() })
			disk := r.fs.Clone()
			b := fileBytes(t, disk, journaledSegment)
			if from == to {
				b[from] ^= 1
			}
			clear(b[from:to])
			r.must(writeSynced(disk, journaledSegment, vfs.ReadWrite, b))
			for range 2 { // the verdict outlasts the replay
				d, err := openJournalDir(disk, "/data", boot)
				r.must(err)
				r.must(d.Abandon())
			}
			d, err := openJournalDir(disk, "/data", boot)
			r.must(err)
			l, err := d.OpenReplica("orders", journalID(0), Options{}, true, dirNow)
			r.must(err)
			if l.Trusted() != wantTrusted {
				t.Errorf("got trusted %t after %v", l.Trusted(), l.Recovery())
			}
		})
	}
	type harm = func(r *journalRig, size func() int64) (from, to int64)
	// unsynced appends a batch, lets more happen, and harms a part of that batch.
	unsynced := func(part func(from, to int64) (int64, int64), more func(r *journalRig)) harm {
		return func(r *journalRig, size func() int64) (int64, int64) {
			from := size()
			r.append(0, 3*pageSize)
			from, to := part(from, size())
			more(r)
			return from, to
		}
	}
	whole := func(from, to int64) (int64, int64) { return from, to }
	onePage := func(int64, int64) (int64, int64) { return pageSize, 2 * pageSize }
	oneBit := func(int64, int64) (int64, int64) { return pageSize, pageSize }
	nothing := func(*journalRig) {}
	roll := func(r *journalRig) {
		r.must(r.logs[0].Roll())
		r.append(0, 20)
	}

	f("the last batch", true, "reboot", unsynced(whole, nothing))
	f("one page of it", true, "reboot", unsynced(onePage, nothing))
	f("before a batch that was kept", true, "reboot", unsynced(onePage, func(r *journalRig) { r.append(0, 20) }))
	f("before a roll", true, "reboot", unsynced(whole, roll))

	f("without a reboot", false, "boot", unsynced(whole, nothing))
	f("a flipped bit", false, "reboot", unsynced(oneBit, nothing))
	f("below the recovery point", false, "reboot", unsynced(whole, func(r *journalRig) { r.must(r.dir.savePoint(r.logs[0])) }))
	f("below a journal entry", false, "reboot", unsynced(onePage, func(r *journalRig) {
		mustFlush(t, r.logs[0])
		r.round()
	}))
	f("before a flushed segment", false, "reboot", unsynced(whole, func(r *journalRig) {
		roll(r)
		mustFlush(t, r.logs[0])
	}))
}
