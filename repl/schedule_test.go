package repl

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestScheduleYieldsOncePerPeriod(t *testing.T) {
	dirs, random := make([]directory, 2), rand.New(rand.NewPCG(1, 1))
	var all []*Partition
	var s schedule
	for i := range int32(100) {
		all = append(all, &Partition{id: wire.PartitionID{Partition: i}, dir: &dirs[i%2]})
		s.update(all, &dirs[1])
	}
	visits := map[*Partition]int{}
	for from, end := -time.Second, 9*time.Second; from < end; {
		now := min(from+time.Duration(random.IntN(11))*100*time.Millisecond, end)
		for p := range s.passed(from, now, time.Second) {
			visits[p]++
		}
		from = now
	}
	for i, p := range all {
		if want := 10 * (i % 2); visits[p] != want {
			t.Errorf("partition %d was due %d times, want %d", i, visits[p], want)
		}
	}
}
