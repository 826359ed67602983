package storage

import (
	"errors"
	"strings"
	"testing"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The log begins after a producer's first ten records, and no snapshot tells of them.
func TestTruncationKeepsTheNextSequence(t *testing.T) {
	const start = 10
	batch := func(seq int32) wire.Batch { return maker{producer: 7, seq: seq, times: []int64{1, 1}}.batch(t) }
	for batches := int32(1); batches <= producer.MaxBatches+1; batches++ {
		for _, after := range []string{"one cut", "two cuts", "restart", "power cut", "crash after the cut", "damage"} {
			fs := vfs.NewMemFS(1)
			d, l := openTestReplica(t, fs)
			err := d.RestartLog(l, start, nil)
			replicateEmpty(t, l, start, start+1, 1)
			for n := range batches {
				b := batch(start + 2*n)
				b.Stamp(l.View().End(), 1, 1, false)
				_, failed := l.AppendReplicated(b, 1)
				err = errors.Join(err, failed)
			}
			if after == "damage" {
				l.home.damage.add(l.View().End()-2, l.View().End())
			}
			var justCut *vfs.MemFS
			fs.AfterOp(func(op vfs.Op) {
				if justCut == nil && op.Kind == vfs.OpTruncate && strings.HasSuffix(op.Name, logSuffix) {
					justCut = fs.Clone()
				}
			})
			err = errors.Join(err, d.TruncateLog(l, start+1))
			switch after {
			case "power cut":
				_, l = openTestReplica(t, fs.Crash(vfs.CrashNone))
			case "crash after the cut":
				_, l = openTestReplica(t, justCut)
			case "two cuts":
				err = errors.Join(err, d.TruncateLog(l, start))
			case "restart":
				err = errors.Join(err, d.savePoint(l))
				_, l = openTestReplica(t, fs.Clone())
			}
			if err != nil {
				t.Fatal(err)
			}
			for seq, want := range map[int32]wire.Code{start - 2: wire.CodeOK, start: wire.CodeOK, start + 2: wire.CodeOutOfOrderSequence} {
				if batches > producer.MaxBatches || after == "damage" {
					want = wire.CodeUnknownProducer
				}
				_, isDup, err := l.Producers().Stage(batch(seq), l.View().End(), at(1))
				if l.Producers().Drop(); wire.CodeOf(err) != want || isDup != (err == nil && seq < start) {
					t.Errorf("%d batches, %s: sequence %d: duplicate %v, %v; want %v", batches, after, seq, isDup, err, want)
				}
			}
		}
	}
}
