package fetch

import (
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
)

type runCounter struct {
	Follower
	runs int
}

func (c *runCounter) Run() { c.runs++ }

func TestHungDirectoryDelaysTheReportOnlyBriefly(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		rt, loops, disks := sched.NewRuntime(nil, nil), new(runCounter), make([]disk.Monitor, 2)
		var appends diskAppends
		for n := range 6 {
			appends.add(&Cursor{disk: &disks[n%2], follower: loops})
		}
		reports := 0
		appends.start(rt, func() { reports++ })
		steps := []func(){rt.RunSpawned, func() { rt.Advance(mem.Now{Mono: 2 * maxAppendWait}) }}
		if hangs {
			steps[0], steps[1] = steps[1], steps[0]
		}
		for n, step := range steps {
			step()
			if reports != 1 {
				t.Errorf("hangs %v: got %d reports after step %d, want 1", hangs, reports, n)
			}
		}
		if len(appends) != 2 || loops.runs != 6 {
			t.Errorf("got %d goroutines and %d runs, want 2 and 6", len(appends), loops.runs)
		}
	}
}
