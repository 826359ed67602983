package producer

import (
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A follower or a recovery sees only append times, which may lie on both sides of a jump.
func TestClockJumpForgetsNoProducer(t *testing.T) {
	const jump = 1_000_000
	p := New(Limits{Max: 100, Retention: time.Second})
	batches := []wire.Batch{testBatch(t, 7, 0, 0, 1, 0), testBatch(t, 8, 0, 0, 1, 1), testBatch(t, 7, 0, 1, 1, 2)}
	for i, b := range batches {
		b.Stamp(wire.Offset(i), 0, int64(min(i, 1))*jump, false)
		p.Replay(b)
	}
	now := mem.Now{Wall: 2 * jump, Gaps: &[]mem.Gap{{From: 0, To: 2 * jump}}}
	p.Expire(now)
	for i, b := range batches {
		if _, isDup, err := p.Stage(b, 3, now, Rules{}); !isDup {
			t.Errorf("the retry of batch %d is no duplicate: %v", i, err)
		}
	}
	now.Wall += 1001
	p.Expire(now)
	if p.Len() != 0 {
		t.Errorf("%d producers are left once the retention has really passed", p.Len())
	}
}
