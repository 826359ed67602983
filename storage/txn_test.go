package storage

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func txnBatch(t *testing.T, id wire.ProducerID, epoch int16, seq int32) wire.Batch {
	return keyedBatch(t, wire.BuilderOptions{Producer: id, ProducerEpoch: epoch, BaseSequence: seq, Transactional: true}, "k=v")
}

// lead stages and appends b as a leader does, and names the outcome.
func lead(t *testing.T, l *Log, now int64, b wire.Batch, r Rules) string {
	t.Helper()
	_, dup, err := l.Producers().StageWith(b, l.View().End(), at(now), r)
	if dup {
		return "duplicate"
	}
	if err == nil {
		mustAppend(t, l, now, b)
		l.Producers().Commit()
	}
	return wire.CodeOf(err).Error()
}

func TestTransactionRules(t *testing.T) {
	l, now := newTestLog(t, vfs.NewMemFS(1), Options{ProducerRetention: time.Second, MaxProducers: 1}), int64(1)
	f := func(b wire.Batch, r Rules, want string) {
		t.Helper()
		if got := lead(t, l, now, b, r); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	marker := func(epoch int16, coordinator wire.Epoch, number int64) wire.Batch {
		return wire.Marker{Producer: 7, Epoch: epoch, CoordinatorEpoch: coordinator, Number: number}.Batch(orders3, 1)
	}
	f(txnBatch(t, 7, 0, 0), Rules{}, "INVALID_TXN_STATE") // not verified
	f(txnBatch(t, 7, 0, 0), Rules{Txn: 1}, "OK")
	f(maker{producer: 7, seq: 1, times: []int64{1}}.batch(t), Rules{}, "INVALID_TXN_STATE")
	now += 5000 // an open transaction neither expires nor gives way
	f(txnBatch(t, 8, 0, 0), Rules{Txn: 1}, "BUSY")
	f(txnBatch(t, 7, 0, 1), Rules{}, "OK")

	// Version 1: the epoch stays and sequences continue.
	f(marker(0, 3, 1), Rules{}, "OK")
	f(txnBatch(t, 7, 0, 2), Rules{Txn: 1}, "INVALID_TXN_STATE") // the marker overtook it
	f(txnBatch(t, 7, 0, 2), Rules{Txn: 2}, "OK")
	f(marker(0, 3, 1), Rules{}, "duplicate")
	f(marker(0, 2, 2), Rules{}, "FENCED_COORDINATOR")

	// Version 2: each marker starts an epoch.
	f(marker(1, 3, 2), Rules{}, "OK")
	f(txnBatch(t, 7, 0, 3), Rules{Txn: 3}, "FENCED_PRODUCER")
	f(txnBatch(t, 7, 1, 0), Rules{Txn: 3}, "OK")

	// Marker 3 is lost. Its successor must not end that transaction or join it.
	f(txnBatch(t, 7, 2, 0), Rules{Txn: 4}, "CONCURRENT_TXN")
	f(marker(3, 3, 4), Rules{}, "CONCURRENT_TXN")
	f(marker(1, 0, 0), Rules{Offset: 3}, "duplicate")
	f(marker(1, 0, 0), Rules{Offset: 5}, "OK")
	f(txnBatch(t, 7, 2, 0), Rules{Txn: 4}, "OK")
}

func TestConditionalAndLenientWrites(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{ProducerRetention: time.Second})
	f := func(now int64, id wire.ProducerID, seq int32, r Rules, want string) {
		t.Helper()
		if got := lead(t, l, now, maker{producer: id, seq: seq, times: []int64{1}}.batch(t), r); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	f(1, 7, 0, Rules{Conditional: true}, "OK")
	f(1, 7, 0, Rules{Conditional: true}, "duplicate")
	f(1, 8, 0, Rules{Conditional: true}, "CONFLICT")
	f(1, 8, 0, Rules{Conditional: true, Offset: 1}, "OK") // the conflict used no sequence
	_, _, err := l.Producers().StageWith(keyedBatch(t, wire.BuilderOptions{}, "k=v"), 2, at(1), Rules{Conditional: true, Offset: 9})
	if c, ok := errors.AsType[*Conflict](err); !ok || c.End != 2 {
		t.Fatalf("got %v, want a conflict with the end 2", err)
	}

	f(1, 9, 5, Rules{}, "UNKNOWN_PRODUCER")
	f(1, 9, 5, Rules{AnySequence: true}, "OK")
	f(1, 9, 4, Rules{AnySequence: true}, "OUT_OF_ORDER_SEQUENCE") // it must not pass as an old duplicate
	f(1, 9, 7, Rules{AnySequence: true}, "OUT_OF_ORDER_SEQUENCE")

	f(1, wire.ReleaseProducer, 0, Rules{}, "OK")
	f(1e9, wire.ReleaseProducer, 0, Rules{}, "duplicate")
}

// A txnModel lists the batches of a log, which hold one offset each.
type txnModel []wire.Batch

// derive returns the aborted transactions and the last stable offset for hw.
func (m txnModel) derive(hw wire.Offset) (aborted []wire.AbortedTxn, stable wire.Offset) {
	open := map[wire.ProducerID]wire.Offset{}
	for i, b := range m[:hw] {
		id, _, _ := b.Producer()
		first, isOpen := open[id]
		if marker, ok := b.Marker(); ok {
			if delete(open, id); isOpen && !marker.Commit {
				aborted = append(aborted, wire.AbortedTxn{Producer: id, First: first, Last: wire.Offset(i)})
			}
		} else if !isOpen {
			open[id] = wire.Offset(i)
		}
	}
	for _, first := range open {
		hw = min(hw, first)
	}
	return aborted, hw
}

func txnIndexNames(t *testing.T, fs vfs.FS) []string {
	return slices.DeleteFunc(names(t, fs, logDir), func(name string) bool { return !strings.HasSuffix(name, txnIndexSuffix) })
}

// TestTransactionIndex compares a log with a model through power cuts,
// truncations and damaged index files.
func TestTransactionIndex(t *testing.T) {
	for seed := range uint64(20) {
		rnd, fs, o := rand.New(rand.NewPCG(seed, 0)), vfs.NewMemFS(seed), Options{SegmentBytes: 1500, SnapshotBytes: 500}
		l := newTestLog(t, fs, o)
		point := mustPoint(t, l)
		var model txnModel
		var hw wire.Offset
		for step := range 150 {
			id, end := wire.ProducerID(1+rnd.IntN(3)), l.View().End()
			switch n := rnd.IntN(20); {
			case n < 15:
				b := txnBatch(t, id, 0, 0)
				if n < 6 {
					b = wire.Marker{Producer: id, Commit: n < 2, Number: int64(step) + 1}.Batch(orders3, 1)
				}
				mustAppend(t, l, 1, b)
				model = append(model, b)
			case n < 17:
				point, hw = mustPoint(t, l), hw+below(rnd, end-hw+1)
			case n < 18:
				to := hw + below(rnd, end-hw+1)
				noError(t, l.Truncate(to))
				point = mustPoint(t, l)
			default:
				fs = fs.Crash(vfs.CrashPrefix)
				if files := txnIndexNames(t, fs); n == 19 && len(files) > 0 {
					putFile(t, fs, logDir+"/"+files[0], make([]byte, rnd.IntN(3)*7))
				}
				l = reopen(t, fs, o, &point)
			}
			model = model[:l.View().End()]
			aborted, stable := model.derive(hw)
			from := below(rnd, stable+1)
			to := from + below(rnd, stable-from+1)
			aborted = slices.DeleteFunc(aborted, func(a wire.AbortedTxn) bool { return a.Last < from || a.First >= to || from == to })
			if got := l.View().Aborted(nil, from, to); l.Stable(hw) != stable || !slices.Equal(got, aborted) {
				t.Fatalf("seed %d, step %d: stable %d and aborted %v in %d to %d; want %d and %v", seed, step, l.Stable(hw), got, from, to, stable, aborted)
			}
		}
	}
}

func TestTransactionIndexFollowsRetention(t *testing.T) {
	const n = producer.ChunkEntries + 500
	fs, o := vfs.NewMemFS(1), Options{SegmentBytes: 16 << 10, SnapshotBytes: 1}
	l := newTestLog(t, fs, o)
	abort := func(number int64) {
		mustAppend(t, l, 1, txnBatch(t, 7, 0, 0), wire.Marker{Producer: 7, Number: number}.Batch(orders3, 1))
	}
	for i := range int64(n) {
		abort(i + 1)
	}
	mustPoint(t, l)
	if files := txnIndexNames(t, fs); len(files) != 2 {
		t.Fatalf("index files %v, want two", files)
	}
	noError(t, l.Trim(2*(n-100)))
	mustPoint(t, l)
	abort(n + 1)
	l = reopenClean(t, fs, o, closeLog(t, l))
	v, files := l.View(), txnIndexNames(t, fs)
	if got := len(v.Aborted(nil, v.Start(), v.End())); got != 101 || len(files) != 1 || len(l.Recovery().Rebuilt) > 0 {
		t.Fatalf("%d aborted transactions in %v, rebuilt %v; want 101 in one file", got, files, l.Recovery().Rebuilt)
	}
}
