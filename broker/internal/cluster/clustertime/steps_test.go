package clustertime

import (
	"fmt"
	"testing"
	"time"
)

const (
	night     = 8 * time.Hour
	heartbeat = 250 * time.Millisecond
)

func newSystemRig(t *testing.T, size int) *rig {
	r := newRig(t, make([]time.Duration, size)...)
	r.system = true
	r.start(r.machines...)
	r.run(time.Minute)
	return r
}

// run passes time heartbeat by heartbeat.
func (r *rig) run(d time.Duration) {
	for range d / heartbeat {
		r.pass(heartbeat)
	}
}

// set steps system clocks. A suspend in which the monotonic clock stands still looks the same.
func (r *rig) set(skew time.Duration, machines ...*machine) {
	for _, m := range machines {
		m.skew = skew
	}
	r.elapsed += time.Millisecond
}

func (r *rig) wantSkew(when string, want time.Duration) {
	r.t.Helper()
	for i, m := range r.machines {
		if m.Clock != nil && m.Now().Wall-r.wall() != want.Milliseconds() {
			r.t.Fatalf("%s: broker %d has stepped by %d ms, want %v", when, i, m.Now().Wall-r.wall(), want)
		}
	}
}

func (r *rig) wantStart(when string, accepted int64, later time.Duration) {
	r.t.Helper()
	for i, m := range r.machines {
		if m.Clock == nil {
			continue
		}
		if start, known := m.DelayStart(accepted); !known || start-accepted != later.Milliseconds() {
			r.t.Fatalf("%s: on broker %d a delay starts %d ms later (known: %t), want %v", when, i, start-accepted, known, later)
		}
	}
}

func TestStepOfAllClocksIsTakenAtOnce(t *testing.T) {
	for _, c := range []struct{ size, down int }{{1, 0}, {2, 0}, {3, 0}, {3, 1}, {5, 2}} {
		for _, step := range []time.Duration{night, -night, 90 * time.Second, 30 * time.Second} {
			t.Run(fmt.Sprint(c, step), func(t *testing.T) {
				r := newSystemRig(t, c.size)
				r.stop(r.machines[:c.down]...)
				r.run(3 * time.Second)
				r.set(step, r.machines...)
				r.run(heartbeat)
				r.wantSkew("after a heartbeat", step)
				r.wantStart("after a heartbeat", r.wall()+step.Milliseconds(), 0)
				r.start(r.machines[:c.down]...)
				r.wantSkew("with all brokers", step)
			})
		}
	}
}

func TestShortStepBackIsGradual(t *testing.T) {
	r := newSystemRig(t, 1)
	r.machines[0].skew = -30 * time.Second
	r.run(10 * time.Second)
	r.wantSkew("at first", -time.Second)
	r.run(5 * time.Minute)
	r.wantSkew("in the end", -30*time.Second)
}

func TestDelayAcceptedWhileClocksStep(t *testing.T) {
	for _, size := range []int{2, 3} {
		for _, apart := range []time.Duration{0, 4 * time.Second} {
			t.Run(fmt.Sprint(size, apart), func(t *testing.T) {
				r := newSystemRig(t, size)
				var accepted []int64
				for _, m := range r.machines {
					r.run(apart)
					r.set(night, m)
					at := m.Now().Wall
					if at != r.wall() {
						continue // it has taken the step
					}
					accepted = append(accepted, at)
					if _, known := m.DelayStart(at); known {
						t.Fatal("a delay starts while the step is in doubt")
					}
				}
				r.run(heartbeat)
				r.wantSkew("after the last step", night)
				for _, at := range accepted {
					r.wantStart("accepted meanwhile", at, night)
				}
				r.wantStart("accepted before", begin, 0)

				r.set(0, r.machines...)
				r.run(heartbeat)
				r.wantStart("after a correction", r.wall(), 0)
			})
		}
	}
}

func TestStepOfAMajorityWaits(t *testing.T) {
	r := newSystemRig(t, 3)
	r.set(night, r.machines[:2]...)
	r.run(time.Minute)
	r.set(0, r.machines...)
	r.run(time.Minute)
	r.wantTrueTime("after a step that did not last")
	r.wantStart("after a step that did not last", r.wall(), 0)

	r.set(night, r.machines[:2]...)
	r.run(majorityWait - time.Second)
	accepted := r.wall()
	r.wantTrueTime("while it waits")
	r.wantStart("while it waits", accepted, night)
	r.run(2 * time.Second)
	r.wantSkew("afterwards", night)
	r.wantStart("afterwards", accepted, night)
}

// A broker that starts takes the median at once, and so does one of an older version.
func TestWaitEndsOnceABrokerHasStepped(t *testing.T) {
	r := newSystemRig(t, 3)
	r.set(night, r.machines[:2]...)
	r.run(time.Minute)
	r.start(r.machines[2])
	r.wantSkew("after a restart", night)
}

func TestStepsOfOneClockMoveNoDelay(t *testing.T) {
	for _, size := range []int{2, 3} {
		r := newSystemRig(t, size)
		var doubt time.Duration
		for i := range 15 * 60 {
			r.set(night*time.Duration(i+1), r.machines[0])
			r.run(time.Second)
			if _, known := r.machines[0].DelayStart(r.wall()); known {
				r.wantStart("between doubts", r.wall(), 0)
			} else {
				doubt += time.Second
			}
		}
		r.wantTrueTime("in the end")
		if doubt > 15*maxDoubt {
			t.Errorf("delays waited for %v of 15 minutes", doubt)
		}
	}
}

func TestDelayOnABrokerThatHearsNoPeer(t *testing.T) {
	r := newSystemRig(t, 2)
	r.stop(r.machines[1])
	r.set(night, r.machines...)
	r.run(time.Hour)
	accepted := r.wall()
	r.wantStart("alone", accepted, night)
	r.start(r.machines[1])
	r.wantSkew("with the peer", night)

	r.set(day, r.machines[0])
	r.run(time.Second)
	r.stop(r.machines[1])
	r.run(maxDoubt)
	r.wantStart("with a clock that the peer has contradicted", r.machines[0].Now().Wall, 0)
}

// Whatever expires goes by Age or Cutoff, so neither may ever exceed the time that has passed.
func TestWrongStepAgesNothing(t *testing.T) {
	for _, size := range []int{1, 2, 3} {
		for _, apart := range []time.Duration{0, 2 * time.Second} {
			r := newSystemRig(t, size)
			written := map[int64]int64{begin: begin} // timestamp to true time
			check := func() {
				for _, m := range r.machines {
					now := m.Now()
					for stamp, at := range written {
						passed := r.wall() - at
						if now.Age(stamp) > passed || now.Cutoff(time.Duration(passed+1)*time.Millisecond) >= stamp {
							t.Fatalf("%d brokers, %v apart: an age of %d ms after %d ms", size, apart, now.Age(stamp), passed)
						}
					}
					written[now.Wall] = r.wall()
				}
			}
			run := func(d time.Duration) {
				for check(); d > 0; d -= heartbeat {
					r.pass(heartbeat)
					check()
				}
			}
			for _, skew := range []time.Duration{400 * day, 0, -400 * day, 0, night, day, night, 0} {
				for _, m := range r.machines {
					r.set(skew, m)
					run(apart)
				}
				run(3 * time.Second)
				r.wantSkew("after a step", skew)
			}
		}
	}
}

func TestMajorityWaitOutlastsOtherEvents(t *testing.T) {
	r := newSystemRig(t, 3)
	r.set(night, r.machines[0])
	r.run(time.Second)
	r.set(2*night, r.machines[1])
	r.run(2 * time.Minute)
	r.wantTrueTime("after two different steps")
	r.pass(2 * sampleLifetime) // without heartbeats
	for _, m := range r.machines {
		m.agreement.steps.since = 0 // as a tally without the others leaves it
	}
	r.run(time.Second)
	r.wantStart("after missed heartbeats", r.wall(), night)
}

func TestDelayThatIsReadAfterARestart(t *testing.T) {
	for _, waited := range []time.Duration{0, majorityWait} {
		r := newSystemRig(t, 3)
		r.pass(time.Hour)
		r.set(night, r.machines[:2]...)
		r.run(time.Second)
		accepted := r.wall()
		r.run(waited)
		r.start(r.machines...)
		for i, m := range r.machines {
			start, known := m.DelayStart(accepted)
			if late := start - accepted - night.Milliseconds(); !known || late < 0 || late > SaveInterval.Milliseconds() {
				t.Errorf("after %v, a delay starts %d ms late on broker %d (known: %t)", waited, late, i, known)
			}
		}
		r.wantStart("accepted long before", begin, 0)
		r.wantStart("accepted afterwards", r.wall()+night.Milliseconds(), 0)
	}
}

func TestOutageWithoutAStepMovesNoDelay(t *testing.T) {
	for _, outage := range []time.Duration{time.Minute, night} {
		r := newSystemRig(t, 3)
		r.run(SaveInterval / 2)
		accepted := r.wall()
		r.elapsed += outage
		r.start(r.machines...)
		for _, m := range r.machines {
			m.RanUntil(accepted)
		}
		r.wantStart("while the brokers ran", accepted, 0)
		r.wantNotEarly(accepted+1, outage-time.Millisecond, SaveInterval) // they cannot vouch for it
	}
}

func TestStoredStepOutweighsLaterAppends(t *testing.T) {
	const step = 90 * time.Second
	r := newSystemRig(t, 3)
	r.run(time.Minute)
	r.set(step, r.machines...)
	accepted := r.machines[0].Now().Wall
	r.run(time.Second)
	r.start(r.machines[2])
	r.machines[2].RanUntil(r.machines[2].Now().Wall)
	r.wantNotEarly(accepted, step, 5*time.Second)
}

func TestUnseenStepOfAMajorityWaits(t *testing.T) {
	r := newSystemRig(t, 3)
	r.elapsed += 2 * sampleLifetime
	for _, m := range r.machines {
		m.Tick(2) // without heartbeats
	}
	r.set(night, r.machines[:2]...)
	r.run(majorityWait - time.Second)
	r.wantSkew("while it waits", 0)
	r.wantStart("while it waits", r.wall(), night)
	r.run(2 * time.Second)
	r.wantSkew("afterwards", night)
}

func (r *rig) wantNotEarly(accepted int64, step, slack time.Duration) {
	r.t.Helper()
	for i, m := range r.machines {
		start, known := m.DelayStart(accepted)
		if late := start - accepted - step.Milliseconds(); !known || late < 0 || late > slack.Milliseconds() {
			r.t.Errorf("a delay starts %d ms late on broker %d (known: %t)", late, i, known)
		}
	}
}

func TestRestartAfterAShortStepMakesNoDelayEarly(t *testing.T) {
	const step = 90 * time.Second
	r := newSystemRig(t, 3)
	r.set(step, r.machines...)
	accepted := r.machines[0].Now().Wall
	r.run(time.Second)
	r.start(r.machines[2])
	r.wantNotEarly(accepted, step, 5*time.Second)
}

func TestRestartDuringAMajorityWaitMakesNoDelayEarly(t *testing.T) {
	for _, endsWait := range []bool{true, false} {
		r := newSystemRig(t, 5)
		r.set(night, r.machines[:3]...)
		r.run(time.Minute)
		accepted := r.wall()
		r.run(5 * time.Minute)
		if m := r.machines[4]; endsWait {
			r.start(m)
		} else { // it first hears the other clock that has not stepped
			m.Clock = New(m.Clock.machine)
			m.Tick(4)
			m.Observe(3, r.machines[3].Reading(), 0)
			m.TrySettle(4)
		}
		r.run(time.Second)
		r.wantNotEarly(accepted, night, minGapMillis*time.Millisecond)
	}
}
