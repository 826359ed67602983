package checkpoint

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

func TestScheduleYieldsOncePerPeriod(t *testing.T) {
	dirs, random := make([]Checkpointer, 2), rand.New(rand.NewPCG(1, 1))
	var all []*Log
	s := &dirs[1].schedule
	for i := range int32(100) {
		all = append(all, &Log{name: sched.Name{ID: wire.PartitionID{Partition: i}}, owner: &dirs[i%2]})
		all[i].enlist()
		s.update()
	}
	visits := map[*Log]int{}
	for from, end := -time.Second, 9*time.Second; from < end; {
		now := min(from+time.Duration(random.IntN(11))*100*time.Millisecond, end)
		for l := range s.passed(from, now, time.Second) {
			visits[l]++
		}
		from = now
	}
	for i, l := range all {
		if want := 10 * (i % 2); visits[l] != want {
			t.Errorf("partition %d was due %d times, want %d", i, visits[l], want)
		}
	}
}

func TestRoundPause(t *testing.T) {
	f := func(checkpoints, want time.Duration) {
		t.Helper()
		if got := roundPause(time.Second, checkpoints); got != want {
			t.Errorf("after checkpoints of %v: a pause of %v, want %v", checkpoints, got, want)
		}
	}
	f(0, time.Second/rounds)
	f(time.Second, 3*time.Second)
	f(20*time.Second, maxRoundPause) // the disk hung
}
