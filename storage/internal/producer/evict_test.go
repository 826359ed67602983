package producer

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

const minute = 60_000

func TestLimitForgetsOnlyFinishedProducers(t *testing.T) {
	for retention, window := range map[time.Duration]int64{24 * time.Hour: 15 * minute, 100 * time.Hour: 60 * minute} {
		s := newSender(t, Limits{Max: 3, Retention: retention})
		open := build(t, wire.BuilderOptions{Producer: 1, Transactional: true}, 1, 0)
		open.Stamp(0, 0, s.now.Wall, false)
		s.p.Replay(open)
		s.next = 1
		s.send(2, 0, 0, 1, 0, wire.CodeOK, 1)
		s.now.Wall++
		s.send(3, 0, 0, 1, 0, wire.CodeOK, 2)
		s.p.Commit()

		s.now.Wall += window
		if got := s.p.Unfinished(s.now); got != 2 {
			t.Errorf("got %d unfinished producers, want 2", got)
		}
		s.send(4, 0, 0, 1, 0, wire.CodeOK, 3)
		s.send(5, 0, 0, 1, 0, wire.CodeBusy, 0)
		s.send(3, 0, 0, 1, 0, wire.CodeOK, 2) // its retry is still recognized
		s.send(2, 0, 1, 1, 0, wire.CodeUnknownProducer, 0)
		if !s.p.Holds(open) {
			t.Error("the producer of an open transaction was forgotten")
		}
	}
}

// The leader stages groups of batches and drops some. The follower restarts after each group.
func TestReplicasForgetTheSameProducers(t *testing.T) {
	limits, rnd := Limits{Max: 8, Retention: 24 * time.Hour}, rand.New(rand.NewPCG(1, 1))
	leader, follower, seen := New(limits), New(limits), map[wire.ProducerID]bool{}
	var end wire.Offset
	for step := range int64(250) {
		now := at(step * 5 * minute)
		var group []wire.Batch
		for range 1 + rnd.IntN(4) {
			id, offset := wire.ProducerID(1+rnd.IntN(20)), end+wire.Offset(len(group))
			b := build(t, wire.BuilderOptions{Producer: id, Transactional: id < 4}, 1, 0)
			if x := leader.byID[id]; x != nil && x.txn.open {
				b = wire.Marker{Producer: id, Commit: true, Number: int64(offset) + 1}.Batch(orders3, 0)
			} else if x != nil {
				b.SetProducer(id, 0, x.next())
			}
			var rules Rules
			if !b.Control() {
				rules.Txn = int64(offset) + 1
			}
			if _, isDup, err := leader.Stage(b, offset, now, rules); err == nil && !isDup {
				b.Stamp(offset, 0, now.Wall, false)
				group, seen[id] = append(group, b), true
			}
		}
		if rnd.IntN(4) == 0 {
			leader.Drop()
		} else {
			leader.Appended(group, now.Wall)
			leader.Commit()
			follower.Appended(group, now.Wall)
			end += wire.Offset(len(group))
		}
		snapshot := follower.Encode(orders3, end)
		if !bytes.Equal(snapshot, leader.Encode(orders3, end)) {
			t.Fatalf("step %d: the follower has %v, the leader %v", step, follower.List(now), leader.List(now))
		}
		follower, _, _, _ = Decode(snapshot, limits)
	}
	if len(seen) != 20 {
		t.Errorf("%d producers could write, want all 20", len(seen))
	}
}
