package storage

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// A kill at any disk operation of an append, or inside one of its writes, loses
// nothing that was counted, even if the append spans several segments.
func TestInterruptedAppendKeepsTrust(t *testing.T) {
	fs := NewMemFS(1)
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
	var killed []*MemFS
	fs.AfterOp(func(op Op) {
		killed = append(killed, fs.Clone())
		if op.Kind == OpWrite && strings.HasSuffix(op.Name, logSuffix) {
			torn := fs.Clone()
			f, err := torn.Open(op.Name, ReadWrite)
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
	fs := NewMemFS(1)
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Level: 4, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	must(err)
	l, err := d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
	must(err)
	f := func(after string) {
		t.Helper()
		replicateEmpty(t, l, l.View().End(), l.View().End()+1, 1)
		_, err := l.Flush()
		must(err)
		for _, lost := range []bool{false, true} {
			disk := fs.Crash(CrashNone)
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
