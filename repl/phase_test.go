package repl

import (
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// TestFlushesAreSpread: the disk has something to do in each part of a second while
// partitions are written to alike, and much in none.
func TestFlushesAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, parts, seconds = 8, 8, 7 // each log has a recovery point every four
		s := openShop(t, 1, partitions, Settings{}, SetConfig{})
		defer s.stop()
		defer s.set.Close()
		var in [parts]map[string]bool // logs flushed there
		var proved [parts]bool        // a recovery point was made there
		for i := range in {
			in[i] = map[string]bool{}
		}
		begun := time.Now()
		var mu sync.Mutex // flushes and the checkpointer run beside each other
		s.disks[0].BeforeOp(func(op vfs.Op) error {
			if op.Kind != vfs.OpSync {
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
			// Up to twice a second each: by itself, and for the recovery point.
			if len(logs) == 0 || len(logs) > 2*(partitions/parts+2) {
				t.Errorf("%d of %d logs are flushed in part %d of the seconds", len(logs), partitions, part)
			}
		}
		if n := len(slices.DeleteFunc(proved[:], func(is bool) bool { return !is })); n < 6 {
			t.Errorf("recovery points are made in %d parts of the seconds", n)
		}
	})
}

// TestPointsAreNotPutOffForever: a log that is dirty whenever the checkpointer comes gets its
// recovery points all the same, and with them what waits for those.
func TestPointsAreNotPutOffForever(t *testing.T) {
	for part := range time.Duration(8) {
		synctest.Test(t, func(t *testing.T) {
			s := openShop(t, 1, 1, Settings{}, SetConfig{})
			defer s.stop()
			defer s.set.Close()
			time.Sleep(part * time.Second / 8)
			done := make(chan error, 1)
			for second := range 8 {
				s.produceBytes(0, largeFlushBytes*3/4)
				s.produceBytes(0, largeFlushBytes*3/4)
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
