package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// A batch can hold more than one append may take, so a step can end inside it.
func TestStepsTakeEachRecordOnce(t *testing.T) {
	for _, c := range []struct{ records, size, steps, invalid int }{
		{wire.MaxScheduleRecords + 5, 1, 2, 0},
		{5, maxStepBytes / 2, 3, 0},
		{2, maxStepBytes + 1, 2, 2}, // too large for the target
	} {
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: 2000, Codec: wire.Snappy, MaxBytes: 8 << 20})
		for range c.records {
			if ok, err := builder.Add(1, nil, make([]byte, c.size), []wire.Header{{Key: []byte(delayHeader), Value: []byte("1s")}}); !ok {
				t.Fatal(err)
			}
		}
		buf, _ := builder.Build()
		got, at := c, position{offset: wire.Batch(buf.B).BaseOffset()}
		for got.records, got.steps, got.invalid = 0, 0, 0; at.offset < wire.Batch(buf.B).NextOffset(); got.steps++ {
			s := step{next: at, maxBatchBytes: maxStepBytes}
			if err := s.read(&wire.FetchResult{Data: buf.B}); err != nil {
				t.Fatal(err)
			}
			at, got.records, got.invalid = s.next, got.records+int(s.count()), got.invalid+len(s.invalid)
		}
		if buf.Release(); got != c {
			t.Errorf("got %+v, want %+v", got, c)
		}
	}
}

func TestClockThatIsAheadPostponesNothing(t *testing.T) {
	const due = 1_800_000_000_000
	b, s := wire.EmptyBatch(wire.PartitionID{Topic: 2000}, 0, 2, 0, due+3_600_000), step{maxBatchBytes: maxStepBytes, now: due}
	for i, at := range []string{"1800000000000", "soon"} {
		s.add(b, &wire.Record{Offset: wire.Offset(i), Headers: []wire.Header{{Key: []byte(deliverAtHeader), Value: []byte(at)}}})
	}
	if s.valid[0].due != due || s.invalid[0].due > due {
		t.Errorf("due at %d and %d, want no later than %d", s.valid[0].due, s.invalid[0].due, due)
	}
}

func TestForwardingIsNoStall(t *testing.T) {
	f := func(blocked error, now time.Duration, want bool) {
		t.Helper()
		in := intake{blocked: blocked, cancelling: &stepCancellation{deadline: maxForwardWait}}
		if got := in.stalled(now); got != want {
			t.Fatalf("blocked by %v at %v: stalled is %t", blocked, now, got)
		}
	}
	f(nil, 0, false)
	f(errForwarding, maxForwardWait, false)
	f(errKeptFull, maxForwardWait, false)
	f(errForwarding, maxForwardWait+1, true)
	f(wire.CodeDenied, 0, true)
}
