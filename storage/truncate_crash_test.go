package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// killsDuring returns the disk as a kill would leave it after each change that work makes below dir.
func killsDuring(fs *vfs.MemFS, dir string, work func()) (disks []*vfs.MemFS) {
	fs.AfterOp(func(op vfs.Op) {
		if op.Changes() && strings.Contains(op.Name, dir) {
			disks = append(disks, fs.Clone())
		}
	})
	work()
	return disks
}

// interruptedTruncations calls check with each state of the disk during a truncation to each offset.
// The log is in sync mode, and has two records in each segment.
func interruptedTruncations(t *testing.T, flushed bool, check func(what string, disk *vfs.MemFS, to wire.Offset)) {
	testenv.Sequential(t)
	const end wire.Offset = 7
	for to := range end {
		for _, checkpoint := range []wire.Offset{0, to, end} {
			fs := vfs.NewMemFS(1)
			d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
			noError(t, err)
			l, err := d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
			noError(t, err)
			for offset := range end {
				if replicateEmpty(t, l, offset, offset+1, 1); offset%2 == 1 {
					noError(t, l.Roll())
				}
				if offset+1 == checkpoint {
					noError(t, d.SavePoints([]Point{mustPoint(t, l)}))
				}
			}
			if flushed {
				_, err = l.Flush()
				noError(t, err)
			}
			for i, disk := range killsDuring(fs, "", func() { noError(t, d.TruncateLog(l, to)) }) {
				check(fmt.Sprintf("to %d, checkpoint %d, step %d", to, checkpoint, i), disk, to)
			}
		}
	}
}

// fileNames lists the files of l's segments.
func fileNames(t *testing.T, disk *vfs.MemFS, l *Log) (names []string) {
	entries, err := disk.ReadDir(l.home.path)
	noError(t, err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, "0") && !strings.HasSuffix(e.Name, tempSuffix) {
			names = append(names, e.Name)
		}
	}
	return names
}

// checkRecovery requires a trusted log with the records below to, in which the next record is durable once flushed.
func checkRecovery(t *testing.T, what string, disk *vfs.MemFS, to wire.Offset) {
	t.Helper()
	_, l := openTestReplica(t, disk)
	end := l.View().End()
	if !l.Trusted() || end < to {
		t.Errorf("%s: trusted %t, end %d", what, l.Trusted(), end)
		return
	}
	if seen, durable := fileNames(t, disk, l), fileNames(t, disk.Crash(vfs.CrashNone), l); !slices.Equal(seen, durable) {
		t.Errorf("%s: recovery leaves %v, and a power loss %v", what, seen, durable)
	}
	replicateEmpty(t, l, end, end+1, 1)
	_, err := l.Flush()
	noError(t, err)
	if _, l = openTestReplica(t, disk.Crash(vfs.CrashNone)); l.View().End() != end+1 || !l.Trusted() {
		t.Errorf("%s: after a later power loss: trusted %t, end %d, want %d", what, l.Trusted(), l.View().End(), end+1)
	}
}

func TestKillDuringTruncation(t *testing.T) {
	testenv.Medium(t)
	interruptedTruncations(t, false, func(what string, disk *vfs.MemFS, to wire.Offset) { checkRecovery(t, what, disk, to) })
}

func TestKillsDuringTruncationAndItsRecovery(t *testing.T) {
	testenv.Long(t)
	interruptedTruncations(t, true, func(what string, disk *vfs.MemFS, to wire.Offset) {
		for i, disk := range killsDuring(disk, "topics/", func() { openTestReplica(t, disk) }) {
			checkRecovery(t, fmt.Sprintf("%s, recovery step %d", what, i), disk, to)
		}
	})
}

func TestPowerLossDuringTruncation(t *testing.T) {
	testenv.Medium(t)
	interruptedTruncations(t, true, func(what string, disk *vfs.MemFS, to wire.Offset) {
		for _, model := range []vfs.CrashModel{vfs.CrashNone, vfs.CrashPrefix, vfs.CrashPages, vfs.CrashPages, vfs.CrashPages, vfs.CrashTorn} {
			checkRecovery(t, fmt.Sprintf("%s, model %v", what, model), disk.Crash(model), to)
		}
	})
}
