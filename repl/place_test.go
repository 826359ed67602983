package repl

import (
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// TestPlaces: however many partitions a topic has, no part of a second has many more
// of their places than another, and each comes up once in a period, whatever the steps.
func TestPlaces(t *testing.T) {
	const parts = 8
	for _, n := range []int{1, 2, 3, 8, 12, 50, 1000} {
		for topic := range wire.TopicID(20) {
			var in [parts]int
			for i := range n {
				at := placeOf(wire.PartitionID{Topic: topic << 20, Partition: int32(i)})
				in[at.last(time.Second-1, time.Second)*parts/time.Second]++
			}
			for _, got := range in {
				if got > n/parts+2 {
					t.Fatalf("%d partitions of topic %d: %v", n, topic<<20, in)
				}
			}
		}
	}
	for i := range 50 {
		at, times, now := placeOf(wire.PartitionID{Partition: int32(i)}), 0, time.Duration(0)
		for now < 100*time.Second {
			step := time.Duration(i+1) * 7 * time.Millisecond
			if at.passed(now, now+step, time.Second) {
				times++
			}
			now += step
		}
		if times < 99 || times > 101 {
			t.Fatalf("partition %d came up %d times in %v", i, times, now)
		}
	}
}

// TestFlushesAreSpread: the disk has something to do in each part of a second while
// partitions are written to alike, and much in none.
func TestFlushesAreSpread(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		const partitions, parts, seconds = 8, 8, 4
		s := openShop(t, 1, partitions, Settings{}, SetConfig{})
		defer s.stop()
		defer s.set.Close()
		var in [parts]map[string]bool // logs flushed there
		var proved [parts]bool        // a recovery point was made there
		for i := range in {
			in[i] = map[string]bool{}
		}
		begun := time.Now()
		var mu sync.Mutex // flushes and the janitor run beside each other
		s.disks[0].BeforeOp(func(op storage.Op) error {
			if op.Kind != storage.OpSync {
				return nil
			}
			at, isLog := time.Since(begun), strings.HasSuffix(op.Name, ".log")
			if part := at % time.Second * parts / time.Second; at > 2*time.Second { // the first flushes come together
				mu.Lock()
				if isLog {
					in[part][path.Dir(op.Name)] = true
				}
				proved[part] = proved[part] || strings.HasSuffix(op.Name, ".index")
				mu.Unlock()
			}
			if isLog {
				time.Sleep(15 * time.Millisecond) // somebody writes meanwhile
			}
			return nil
		})
		for range seconds * 100 {
			for i := range partitions {
				s.produceBytes(i, 100)
			}
			time.Sleep(10 * time.Millisecond)
		}
		mu.Lock()
		defer mu.Unlock()
		for part, logs := range in {
			// Twice a second each: by itself, and for the recovery point.
			if len(logs) == 0 || len(logs) > 2*(partitions/parts+2) {
				t.Errorf("%d of %d logs are flushed in part %d of the seconds", len(logs), partitions, part)
			}
		}
		if n := len(slices.DeleteFunc(proved[:], func(is bool) bool { return !is })); n < 6 {
			t.Errorf("recovery points are made in %d parts of the seconds", n)
		}
	})
}

// TestPointsAreNotPutOffForever: a log that is dirty whenever the janitor comes gets its
// recovery points all the same, and with them what waits for those.
func TestPointsAreNotPutOffForever(t *testing.T) {
	for part := range time.Duration(8) {
		testenv.Bubble(t, func(t *testing.T) {
			s := openShop(t, 1, 1, Settings{}, SetConfig{})
			defer s.stop()
			defer s.set.Close()
			time.Sleep(part * time.Second / 8)
			done := make(chan error, 1)
			for second := range 8 {
				s.produceBytes(0, much*3/4)
				s.produceBytes(0, much*3/4)
				if second == 2 {
					s.leader(0).Trim(1, func(_ wire.Offset, err error) { done <- err })
				}
				time.Sleep(time.Second)
			}
			if len(done) == 0 {
				t.Fatalf("written to at %v of each second, a trim is not durable after 5 s", part*time.Second/8)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		})
	}
}
