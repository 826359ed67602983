package fetch

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/repl/internal/sched"
)

// maxAppendWait is how long one directory may delay the report of the others' appends.
const maxAppendWait = 5 * time.Millisecond

// diskAppends holds the partitions of one response whose loops wait to be run, by directory.
// Each directory gets a goroutine, so that one which hangs stops no other.
type diskAppends [][]*Cursor

func (a *diskAppends) add(c *Cursor) {
	for i, same := range *a {
		if same[0].disk == c.disk {
			(*a)[i] = append(same, c)
			return
		}
	}
	*a = append(*a, []*Cursor{c})
}

// start calls done once: after all appends, or after maxAppendWait.
func (a diskAppends) start(rt *sched.Runtime, done func()) {
	done = sync.OnceFunc(done)
	cancel := rt.Wheel.At(rt.Mono()+maxAppendWait, done)
	var finished atomic.Int32
	for _, partitions := range a {
		rt.Spawn(func() {
			for _, c := range partitions {
				c.follower.Run()
			}
			if int(finished.Add(1)) == len(a) {
				cancel()
				done()
			}
		})
	}
}
