package shard_test

import (
	"math/bits"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/wire"
)

// A journal is a machine that remembers the keys it was given.
type journal struct {
	*shard.Shard
	keys string
}

func (j *journal) Replay(_ wire.Offset, r shard.Record) error { j.keys += string(r.Key); return nil }
func (j *journal) Start()                                     {}
func (j *journal) Close(error)                                {}

type rig struct {
	*shardtest.Host
	t        *testing.T
	runtime  *shard.Runtime[*journal]
	outcomes []wire.Code
}

func newRig(t *testing.T) *rig {
	h := shardtest.New(1)
	return &rig{Host: h, t: t, runtime: shard.New(h.Config(), func(s *shard.Shard) *journal { return &journal{Shard: s} })}
}

func (r *rig) done(err error) { r.outcomes = append(r.outcomes, wire.CodeOf(err)) }

func (r *rig) do(f func(*journal)) {
	r.runtime.Do("", f, r.done)
	r.Settle()
}

func (r *rig) put(key string) {
	r.do(func(j *journal) {
		j.keys += key
		j.Append(shard.Record{Key: []byte(key), Value: make([]byte, 600<<10)})
		j.Commit(r.done)
	})
}

func (r *rig) want(keys string, outcomes ...wire.Code) {
	r.t.Helper()
	var got string
	r.do(func(j *journal) { got = j.keys })
	if got != keys || !slices.Equal(r.outcomes, outcomes) {
		r.t.Fatalf("keys %q, outcomes %v; want %q, %v", got, r.outcomes, keys, outcomes)
	}
	r.outcomes = nil
}

func TestFailoverKeepsExactlyWhatWasCommitted(t *testing.T) {
	r := newRig(t)
	r.Hold()
	r.put("a")
	r.put("b")
	r.put("c")
	r.want("abc")
	r.Release()
	r.want("abc", wire.CodeOK, wire.CodeOK, wire.CodeOK)
	r.Hold()
	r.put("d")
	r.Elect()
	r.want("abc", wire.CodeCoordinatorUnavailable)
	r.runtime.Close()
	r.want("", wire.CodeNotCoordinator)
}

func TestRefusedAppendIsNotOvertaken(t *testing.T) {
	r := newRig(t)
	r.Refuse = wire.CodeNotEnoughReplicas
	r.put("a")
	r.Refuse = nil
	r.put("b")
	r.Advance(time.Second)
	r.Refuse = wire.CodeDiskFull
	r.put("c")
	r.Advance(time.Minute)
	r.want("ab", wire.CodeOK, wire.CodeOK, wire.CodeCoordinatorUnavailable)
}

// newSlowRig has seen a commit take 40 ms, and holds the next ones.
func newSlowRig(t *testing.T) *rig {
	r := newRig(t)
	r.Hold()
	r.put("a")
	r.Advance(40 * time.Millisecond)
	r.Finish(nil)
	r.want("a", wire.CodeOK)
	return r
}

func TestBatchesOverlapOnASlowDisk(t *testing.T) {
	r := newSlowRig(t)
	var held []int
	for _, key := range "bcdefghijk" {
		r.put(string(key))
		r.Advance(5 * time.Millisecond)
		held = append(held, r.Held())
	}
	if want := []int{1, 2, 2, 3, 3, 4, 4, 4, 4, 4}; !slices.Equal(held, want) {
		t.Fatalf("batches in flight, every 5 ms: %v, want %v", held, want)
	}
	r.Finish(nil)
	r.want("abcdefghijk", wire.CodeOK)
}

// Whichever batches in flight are refused or lost, the log holds a prefix, and just that is confirmed.
func TestLogIsAPrefixWithBatchesInFlight(t *testing.T) {
	const keys = "bcde"
	for refused := range 1 << len(keys) {
		for ended := range len(keys) + 1 { // before the failover; the last number has none
			r := newSlowRig(t)
			for _, key := range keys {
				r.put(string(key))
				r.Advance(10 * time.Millisecond)
			}
			for i := range ended {
				var err error
				if refused&(1<<i) != 0 {
					err = wire.CodeNotEnoughReplicas
				}
				r.Finish(err)
			}
			stored := min(ended, bits.TrailingZeros(uint(refused)))
			if ended == len(keys) {
				r.Release()
				r.Advance(time.Second)
				stored = len(keys)
			}
			r.Elect()
			r.want("a"+keys[:stored], append(make([]wire.Code, stored), slices.Repeat([]wire.Code{wire.CodeCoordinatorUnavailable}, len(keys)-stored)...)...)
		}
	}
}

func TestDeposedLeaderCannotConfirm(t *testing.T) {
	r := newRig(t)
	r.do(func(j *journal) { j.Confirm(r.done) })
	r.Hold()
	r.do(func(j *journal) { j.Confirm(r.done) })
	r.Elect()
	r.want("", wire.CodeOK, wire.CodeCoordinatorUnavailable)
}

func TestTimersEndWithTheirMachine(t *testing.T) {
	r := newRig(t)
	r.do(func(j *journal) {
		stopped := j.NewTimer(func() { t.Error("a stopped timer fired") })
		j.NewTimer(func() { j.keys += "t"; stopped.Stop() }).Reset(time.Second)
		stopped.Reset(2 * time.Second)
		j.NewTimer(func() { t.Error("a closed machine's timer fired") }).Reset(time.Hour)
	})
	r.Advance(time.Minute)
	r.want("t")
	r.Elect()
	r.Advance(2 * time.Hour)
}

func TestPanicDiscardsTheMachine(t *testing.T) {
	r := newRig(t)
	r.put("a")
	func() {
		defer func() { _ = recover() }()
		r.do(func(j *journal) { j.keys = "damaged"; panic("test") })
	}()
	r.want("", wire.CodeOK, wire.CodeCoordinatorLoading)
	r.Advance(2 * time.Second)
	r.want("a")
}

func TestStandbyTakesOver(t *testing.T) {
	// The last record extends the log, or replaces some after an unclean election.
	for at, want := range []string{"c", "ac", "abc"} {
		r, machines := &rig{Host: shardtest.New(1), t: t}, []*journal{}
		config := r.Config()
		config.Standby, r.Following = true, true
		r.runtime = shard.New(config, func(s *shard.Shard) *journal {
			machines = append(machines, &journal{Shard: s})
			return machines[len(machines)-1]
		})
		r.want("", wire.CodeNotCoordinator)
		for i, key := range []string{"a", "b"} {
			r.Replicate(0, wire.Offset(i), shard.Record{Key: []byte(key)})
			r.Advance(2 * time.Second)
		}
		replayed := machines[0].keys
		r.Elect()
		r.Replicate(0, wire.Offset(at), shard.Record{Key: []byte("c")})
		r.Following = false
		r.Elect()
		r.put("d")
		r.want(want+"d", wire.CodeOK)
		if reused := len(machines) == 1; replayed != "ab" || reused != (at == 2) {
			t.Errorf("log %q: the standby had replayed %q, and %d machines were made", want, replayed, len(machines))
		}
	}
}
