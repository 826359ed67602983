package shardtest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

func TestAppend(t *testing.T) {
	f := func(before, after func(*Host), want error, end wire.Offset) {
		t.Helper()
		h, b := New(1), wire.NewBuilder(wire.BuilderOptions{Topic: topicID})
		b.Add(1, []byte("k"), nil, nil)
		built, _ := b.Build()
		got := error(wire.CodeBusy)
		before(h)
		h.Append(0, 0, 0, built.B, func(err error) { got = err })
		if after(h); got != want || h.State(0).End != end {
			t.Fatalf("outcome %v, log end %d", got, h.State(0).End)
		}
	}

	f((*Host).Settle, (*Host).Settle, nil, 1)
	f((*Host).Hold, (*Host).Settle, wire.CodeBusy, 0) // still in flight
	f((*Host).Hold, (*Host).Release, nil, 1)
	f((*Host).Hold, (*Host).Elect, wire.CodeTimeout, 0)
	f((*Host).Elect, (*Host).Settle, wire.CodeNotLeader, 0)
}

func TestCompactKeepsOffsetsAndTheLogEnd(t *testing.T) {
	h := New(1)
	for i, record := range []string{"a=1", "b=1", "a=2", "b", "c"} {
		key, value, _ := bytes.Cut([]byte(record), []byte("="))
		h.Replicate(0, wire.Offset(i), shard.Record{Key: key, Value: value})
	}
	live := h.Compact()
	batches, next, err := h.Read(0, 0, 5, 1<<20)
	var offsets []wire.Offset
	for b := range wire.Batches(batches) {
		offsets = append(offsets, b.BaseOffset())
	}
	if err != nil || live != 1 || next != 5 || !slices.Equal(offsets, []wire.Offset{2, 4}) {
		t.Fatalf("%d keys at offsets %v, next %d: %v", live, offsets, next, err)
	}
}

func TestTimerFiresAtItsOwnTime(t *testing.T) {
	h := New(1)
	var fired time.Duration
	h.wheel.At(time.Second, h.Config().NewTask(func() { fired = h.Now().Mono }))
	if h.Advance(time.Minute); fired != time.Second || h.Now().Mono != time.Minute {
		t.Fatalf("fired at %v of %v", fired, h.Now().Mono)
	}
}
