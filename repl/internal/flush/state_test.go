package flush

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/wire"
)

var at = logtest.At

// TestFlushState runs scripts on one log. Each step is a word and a number:
//
//	write@5=100   at 5 ms, one record of 100 bytes is appended
//	start  done=n the flush begins; it finished and covers offsets below n
//	ack@5=n,b     may the write that ends at offset n, byte b, be acknowledged?
//	due=…         when the next flush must start, in ms; "now" is anything past
//	due!=…        the same with an ack that waits
//	large=…       is it better to wait for that flush than to ask for one?
func TestFlushState(t *testing.T) {
	f := func(s Policy, script string) {
		t.Helper()
		f := NewState(s, 0, 0)
		clock := 0
		for _, step := range strings.Fields(script) {
			word, arg, _ := strings.Cut(step, "=")
			word, ms, timed := strings.Cut(word, "@")
			if timed {
				clock, _ = strconv.Atoi(ms)
			}
			got := ""
			switch word {
			case "write":
				n, _ := strconv.Atoi(arg)
				f.appended(f.end+1, int64(n), at(clock))
			case "start":
				f.start(false)
			case "done":
				n, _ := strconv.Atoi(arg)
				f.done(wire.Offset(n))
			case "ack", "wait":
				end, written, _ := strings.Cut(arg, ",")
				n, _ := strconv.Atoi(end)
				b, _ := strconv.Atoi(written)
				if f.MayAck(wire.Offset(n), int64(b), at(clock)) != (word == "ack") {
					t.Fatalf("%s: %s does not hold: %+v", script, step, f)
				}
			case "due", "due!":
				due, ok := f.due(word == "due!")
				switch {
				case !ok:
					got = "never"
				case due <= at(clock).Mono:
					got = "now"
				default:
					got = fmt.Sprint(due.Milliseconds())
				}
				if got != arg {
					t.Fatalf("%s: %s, got %s: %+v", script, step, got, f)
				}
			case "large":
				got = fmt.Sprint(f.LargeFlushDue(time.Second))
				if got != arg {
					t.Fatalf("%s: %s, got %s: %+v", script, step, got, f)
				}
			case "counted":
				if fmt.Sprint(f.Counted()) != arg {
					t.Fatalf("%s: %s, got %d", script, step, f.Counted())
				}
			default:
				t.Fatalf("unknown step %q", step)
			}
		}
	}

	async := Policy{Mode: Async, Bytes: 1000, Every: time.Second}
	f(async, "due=never")
	f(async, "write@5=100 ack=1,100 counted=1 due=1005")                    // one second after the first byte
	f(async, "write@5=100 write@700=100 due=1005")                          // later bytes do not put it off
	f(async, "write@5=999 due=1005 write@6=1 due=now")                      // enough bytes are reason enough
	f(async, "write@5=1 start due=never write@50=5000 due=never")           // one at a time
	f(async, "write@5=1 start write@50=7 done=1 due=1000")                  // what the flush missed is flushed at the log's phase, here whole seconds
	f(async, "write@5=1 start write@998=7 write@999=7 done=1 due=1000")     // however soon that is after the first such byte
	f(async, "write@5=1 start write@1000=7 write@1005=7 done=1 due=2000")   // but never more than a second
	f(async, "write@5=1 start write@50=7 write@60=7 done=2 due=1000")       // a flush may cover more than it was asked for
	f(async, "write@5=1 start write@50=7 done=2 due=never")                 // or all
	f(async, "write@5=1 start done=1 write@50=7 due=1050")                  // back to nothing, and again
	f(async, "write@5=1 start write@50=7 done=1 start done=2 due=never")    // the second flush has the rest
	f(Policy{}, "write=1 due=1000 write=67108862 due=1000 write=1 due=now") // the defaults: 1 s, 64 MiB

	often := Policy{Every: time.Second}
	f(often, "large=false write=1048576 large=false write=1 large=true")       // a little is flushed soon enough
	f(often, "write=2000000 start write=2000000 done=1 large=false")           // a log that is written to all along was flushed just now
	f(Policy{Every: 1001 * time.Millisecond}, "write=2000000 large=false")     // a flush that is rare is not waited for
	f(Policy{Mode: Interval, Every: time.Second}, "write=2000000 large=false") // nor one of a mode that has bounds
	f(Policy{Mode: Sync}, "write=2000000 large=false")

	sync := Policy{Mode: Sync}
	f(sync, "write@5=100 wait=1,100 counted=0 due=now start wait=1,100 due=never done=1 ack=1,100 counted=1")
	f(sync, "write@5=1 start write@6=1 done=1 ack=1,1 wait=2,2 due=now")  // group commit: the next covers the rest
	f(sync, "write@5=1 start write@6=1 done=2 ack=1,1 ack=2,2 due=never") // a flush that started late covered both
	f(sync, "write@5=1 start write@6=1 write@7=1 done=2 ack=2,2 wait=3,3 counted=2 due=now")
	f(sync, "write@5=1 start write@9000=1 wait=1,1 wait@99000=2,2") // a disk that hangs acknowledges nothing

	interval := Policy{Mode: Interval, Bytes: 1000, Every: 100 * time.Millisecond}
	f(interval, "write@5=100 ack=1,100 counted=1 due=55")             // it starts at half of the time
	f(interval, "write@5=499 due=55 write=1 due=now")                 // or half of the bytes
	f(interval, "write@5=1000 ack=1,1000 write=1 wait=2,1001")        // the bound itself is inside
	f(interval, "write@5=1 write@105=1 ack=2,2 write@106=1 wait=3,3") // in time too
	f(interval, "write@5=1 due=55 due!=now")                          // an ack that waits is reason enough
	f(interval, "write@5=5000 wait=1,5000 start done=1 ack=1,5000")   // larger than the bound: it waits for its flush
	f(interval, "write@5=900 start write@6=900 wait=2,1800 done=1 ack=2,1800 due=now")
	f(interval, "write@5=900 start write@6=100 ack=2,1000 write@7=1 wait=3,1001 wait@90000=3,1001") // a stall does not widen the loss
	f(interval, "write@5=1 start write@50=1 done=1 ack@150=2,2 wait@151=2,2")                       // the age counts from the first byte not covered
	f(Policy{Mode: Interval}, "write=1048576 ack=1,1048576 write=1 wait=2,1048577")                 // the defaults: 1 MiB,
	f(Policy{Mode: Interval}, "write@1=1 ack@101=1,1 wait@102=1,1")                                 // 100 ms
}

func TestFlushStateBugs(t *testing.T) {
	f := func(what string, do func(*State)) {
		t.Helper()
		defer func() {
			if recover() == nil {
				t.Fatalf("%s went unnoticed", what)
			}
		}()
		s := NewState(Policy{Mode: Sync}, 0, 7)
		s.appended(9, 100, at(1))
		do(&s)
	}

	f("a flush that finished without a start", func(s *State) { s.done(9) })
	f("two flushes at once", func(s *State) { s.start(false); s.start(false) })
	f("a flush beyond the end", func(s *State) { s.start(false); s.done(10) })
	f("a flush short of what it was asked for", func(s *State) { s.start(false); s.done(8) })
}

// A write that a commit's flush missed is flushed within the interval, even if no commit follows.
func TestDueAfterRequiredFlush(t *testing.T) {
	f := func(aligned bool, want time.Duration) {
		t.Helper()
		s := NewState(Policy{Every: time.Second}, 1<<31, 0)
		s.aligned = aligned
		s.appended(1, 1, at(5))
		s.Require(1)
		s.start(true)
		s.appended(2, 1, at(50))
		s.done(1)
		if _, got := s.Plan(false, at(60)); got != want {
			t.Errorf("aligned %t: due at %v, want %v", aligned, got, want)
		}
	}

	f(false, 500*time.Millisecond) // the log's phase
	f(true, 1050*time.Millisecond) // the age limit
}

// A commit could not overtake the merged flush of the aligned logs.
func TestOpenTransactionIsNotDueWithAlignedLogs(t *testing.T) {
	s := NewState(Policy{Every: time.Second}, 0, 0)
	s.aligned = true
	s.appended(1, 1, at(50))
	want(t, "plan", fmt.Sprint(s.Plan(false, at(60))), "false 1s")
	s.Defer(0, 1)
	want(t, "plan with a deferred record", fmt.Sprint(s.Plan(false, at(60))), "false 1.05s")
}

func TestRequireDeferredReachesTheFirstUnflushedBatch(t *testing.T) {
	f := func(flushed, below, required wire.Offset) {
		t.Helper()
		s := NewState(Policy{}, 0, flushed)
		s.Defer(1, 2)
		s.Defer(5, 6)
		s.RequireDeferred(below)
		want(t, "required", s.Required(), required)
	}

	f(0, 4, 4)
	f(0, 9, 6)
	f(2, 4, 0) // the first batch is durable, and the second is not asked for
}
