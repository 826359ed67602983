package fetch

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/repl/internal/logtest"
)

// A reservedLoop calls its function in Run.
type reservedLoop struct {
	Follower
	run func(inline bool)
}

func (l reservedLoop) Run(_ int, inline bool) { l.run(inline) }

func TestStuckAppendHoldsUpNoOtherPartition(t *testing.T) {
	f := logtest.New(t)
	var events []string
	a := &appender{rt: f.Runtime, finished: func() { events = append(events, "finished") }}
	a.watchdog.F = a.check
	add := func(name string, meanwhile func()) {
		a.add(reservedLoop{run: func(inline bool) {
			events = append(events, fmt.Sprint(name, " ", inline))
			meanwhile()
		}}, 1)
	}
	step := func(started bool, wantEvents string) {
		t.Helper()
		want(t, "started", a.maybeStart(), started)
		f.Pass(0)
		want(t, "events", events, wantEvents)
		events = nil
	}
	quick := func() {}

	add("a", func() { add("late", quick); want(t, "started twice", a.maybeStart(), false) })
	add("b", quick)
	step(true, "[a true b true late true finished]")

	f.Pass(maxAppendTime / 2) // the watchdog is still set for the first response
	add("a", func() {
		for range 2 {
			now := f.Runtime.Now()
			now.Mono += maxAppendTime * 3 / 4
			events = append(events, "waited")
			f.Runtime.Advance(now)
		}
	})
	add("b", quick)
	step(true, "[a true waited waited b false finished]")

	add("b", quick)
	step(false, "[b false]")
	f.Pass(2 * appenderPause)
	add("b", quick)
	step(true, "[b true finished]")
}
