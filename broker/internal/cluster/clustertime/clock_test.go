package clustertime

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	day   = 24 * time.Hour
	begin = 1_800_000_000_000
)

// A rig is a cluster of clocks.
type rig struct {
	t        *testing.T
	elapsed  time.Duration
	machines []*machine
	system   bool // the skews are those of system clocks, which Machine reads
}

type machine struct {
	*Clock // nil while the broker is down
	skew   time.Duration
	dir    *storage.Dir
}

func newRig(t *testing.T, skews ...time.Duration) *rig {
	r := &rig{t: t}
	for _, skew := range skews {
		r.machines = append(r.machines, &machine{skew: skew, dir: newDir(t)})
	}
	r.start(r.machines...)
	return r
}

func newDir(t *testing.T) *storage.Dir {
	o := storage.DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }}
	dir, err := storage.OpenDir(vfs.NewMemFS(1), "data", o)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func (r *rig) wall() int64 { return begin + r.elapsed.Milliseconds() }

// start starts or restarts brokers together.
func (r *rig) start(machines ...*machine) {
	started := r.elapsed
	for _, m := range machines {
		m.Clock = New(func() mem.Now { return mem.Now{Mono: r.elapsed - started, Wall: r.wall() + m.skew.Milliseconds()} })
		if r.system {
			m.Clock = New(Machine(func() time.Duration { return r.elapsed - started }, func() time.Time { return time.UnixMilli(r.wall()).Add(m.skew) }))
		}
		if err := m.Load([]*storage.Dir{m.dir}); err != nil {
			r.t.Log(err)
		}
	}
	for _, m := range machines {
		r.poll(m)
		m.TrySettle(0)
	}
	r.pass(0)
}

func (r *rig) stop(machines ...*machine) {
	for _, m := range machines {
		m.Clock = nil
	}
}

func (r *rig) poll(m *machine) {
	for i, other := range r.machines {
		if other != m && other.Clock != nil {
			m.Observe(wire.NodeID(i), other.Reading(), 0)
		}
	}
	m.Tick(len(r.machines) - 1)
}

func (r *rig) pass(d time.Duration) {
	r.elapsed += d
	for _, m := range r.machines {
		if m.Clock == nil {
			continue
		}
		r.poll(m)
		if err := m.Save(m.dir); err != nil {
			r.t.Fatal(err)
		}
	}
}

// wantTrueTime also checks that no clock has left a gap.
func (r *rig) wantTrueTime(when string) {
	r.t.Helper()
	for i, m := range r.machines {
		if m.Clock != nil && m.Now().Wall != r.wall() {
			r.t.Errorf("%s: broker %d is off by %d ms", when, i, m.Now().Wall-r.wall())
		}
	}
	r.wantAge(when, begin, r.elapsed)
}

func (r *rig) wantAge(when string, timestamp int64, want time.Duration) {
	r.t.Helper()
	for i, m := range r.machines {
		if m.Clock != nil && m.Now().Age(timestamp) != want.Milliseconds() {
			r.t.Errorf("%s: the age on broker %d is %v, want %v", when, i, time.Duration(m.Now().Age(timestamp))*time.Millisecond, want)
		}
	}
}

func TestOneWrongClockIsOverruled(t *testing.T) {
	for _, skew := range []time.Duration{10 * time.Minute, -10 * time.Minute, 8 * day, -8 * day, 3650 * day} {
		t.Run(skew.String(), func(t *testing.T) {
			r := newRig(t, skew, 0, 0)
			wrong, second, third := r.machines[0], r.machines[1], r.machines[2]
			r.wantTrueTime("at the founding")

			wrong.skew = -skew
			r.wantTrueTime("right after a step")

			r.stop(third)
			r.pass(day)
			r.wantTrueTime("with one peer")

			wrong.dir = newDir(t)
			r.start(wrong)
			r.wantTrueTime("on a new disk, with one peer")

			r.stop(second)
			r.pass(day)
			wrong.skew = skew
			r.pass(day)
			r.wantTrueTime("alone")

			r.start(second)
			r.wantTrueTime("when a right clock returns")

			r.start(wrong, second)
			r.wantTrueTime("when both restart")

			for _, skew := range []time.Duration{skew, 0} {
				if got := Estimate(wrong.dir, mem.Now{Wall: r.wall() + skew.Milliseconds()}).Wall; got != r.wall() {
					t.Errorf("with a skew of %v, the estimate is off by %d ms", skew, got-r.wall())
				}
			}
		})
	}
}

func TestJumpsAgeNothing(t *testing.T) {
	for name, size := range map[string]int{"lone broker": 1, "all clocks of a cluster": 3} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, make([]time.Duration, size)...)
			set := func(skew time.Duration) {
				for _, m := range r.machines {
					m.skew = skew
				}
			}
			r.pass(time.Hour)
			set(8 * day)
			r.pass(0)
			r.wantAge("after a step", begin, time.Hour)
			for range 3 {
				r.pass(day)
				r.start(r.machines...)
			}
			r.wantAge("after restarts", begin, 3*day+time.Hour)

			set(100 * day)
			r.start(r.machines...)
			r.wantAge("after a step while down", begin, 3*day+time.Hour)

			set(-30 * day)
			unsaved := r.machines[0].Now().Wall
			set(100 * day)
			r.start(r.machines...)
			r.wantAge("after a crash during a step back", unsaved, 0)

			set(-30 * day)
			r.pass(time.Minute)
			written := r.machines[0].Now().Wall
			r.pass(time.Hour)
			set(0)
			r.start(r.machines...)
			r.wantAge("written while the clock was behind", written, time.Hour)
		})
	}
}

func TestNewDiskLearnsGaps(t *testing.T) {
	r := newRig(t, 0, 0, 0)
	r.stop(r.machines...)
	r.pass(8 * day)
	r.start(r.machines...)
	r.machines[0].dir = newDir(t)
	r.start(r.machines...)
	r.wantAge("after a restart of all", begin, 0)
}

func TestDamagedFileAgesNothing(t *testing.T) {
	r := newRig(t, 0)
	m := r.machines[0]
	if err := storage.ReplaceFile(m.dir.FS(), path.Join(m.dir.Path(), fileName), []byte("damaged")); err != nil {
		t.Fatal(err)
	}
	m.skew = 8 * day
	r.start(m)
	r.wantAge("after the start", begin, 0)
}

func TestStartWaitsForADecision(t *testing.T) {
	c := New(func() mem.Now { return mem.Now{Wall: begin} })
	c.Tick(4)
	c.Observe(1, peer.ClockReading{Machine: begin - day.Milliseconds()}, 0)
	if c.TrySettle(4) {
		t.Fatal("two clocks that differ settled the time")
	}
	c.Observe(2, peer.ClockReading{Machine: begin - 1500}, 1600*time.Millisecond)
	if !c.TrySettle(4) {
		t.Fatal("a third clock did not settle the time")
	}
	if got := c.Offset(0); got != 0 {
		t.Fatalf("a slow link gave an offset of %v", got)
	}
}

func TestHealthNamesTheOutlier(t *testing.T) {
	r := newRig(t, -8*day, 0, 900*time.Millisecond)
	var report health.Report
	for i, m := range r.machines {
		report.Node = wire.NodeID(i + 1)
		m.Probe(&report, 0)
	}
	const want = "node 1 is 192h0m0s behind"
	if got := report.Findings(); len(got) != 1 || !strings.Contains(got[0].Cause, want) {
		t.Fatalf("got %+v, want one finding with %q", got, want)
	}
}

// A founder, or the first broker of an upgrade, uses its own clock until it hears the others.
func TestBrokerThatRanOnItsOwnClock(t *testing.T) {
	for name, skew := range map[string]time.Duration{"ahead": 8 * day, "behind": -8 * day} {
		t.Run(name, func(t *testing.T) {
			wrong, r := newRig(t, skew).machines[0], newRig(t, 0, 0)
			written := wrong.Now().Wall
			r.machines = append(r.machines, wrong)
			r.poll(wrong)
			r.wantTrueTime("before it has stored the time")
			r.pass(0)
			r.wantAge("of what it wrote", written, min(-skew, 0))
		})
	}
}

func TestJumpOutlastsManyRestarts(t *testing.T) {
	r := newRig(t, 0)
	m := r.machines[0]
	m.skew = 8 * day
	for range 2 * maxGaps {
		r.stop(m)
		r.pass(5 * time.Minute)
		r.start(m)
		r.pass(SaveInterval)
	}
	if got := time.Duration(m.Now().Age(begin)) * time.Millisecond; got > r.elapsed {
		t.Errorf("the age is %v, want at most %v", got, r.elapsed)
	}
	if got := len(*m.Now().Gaps); got != maxGaps {
		t.Errorf("got %d gaps, want %d", got, maxGaps)
	}
}

// The older version has stamped records with the wrong clock, which makes that one look right.
func TestUpgradeOfTwoBrokersAgesNothing(t *testing.T) {
	ahead := begin + (8 * day).Milliseconds()
	c := New(func() mem.Now { return mem.Now{Wall: begin} })
	if err := c.Load([]*storage.Dir{newDir(t)}); err != nil {
		t.Fatal(err)
	}
	c.Tick(1)
	c.Observe(1, peer.ClockReading{Machine: ahead, Time: ahead}, 0)
	c.TrySettle(1)
	if got := c.Now().Age(begin); got != 0 {
		t.Errorf("a fresh record is %d ms old, want 0", got)
	}
}
