package clustertime

import (
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// upgradeAgain starts the first of three brokers five hours after its rollback. The others run an older version.
func upgradeAgain(t *testing.T, skew time.Duration) *rig {
	r := newRig(t, 0, 0, 0)
	r.stop(r.machines...)
	r.pass(5 * time.Hour)
	m := r.machines[0]
	for range 2 { // a restart changes nothing
		m.Clock = New(func() mem.Now { return mem.Now{Mono: r.elapsed, Wall: r.wall() + skew.Milliseconds()} })
		if err := m.Load([]*storage.Dir{m.dir}); err != nil {
			t.Fatal(err)
		}
		m.SetOlderVoters(2, 3)
		m.Observe(1, wire.ClockReading{}, 0)
		m.Observe(2, wire.ClockReading{}, 0)
		m.Tick(2)
		m.TrySettle(2)
		r.pass(0)
		r.wantAge("while no clock confirms the time", begin, 0)
	}
	r.start(r.machines[1])
	return r
}

func TestTimeThatOlderVersionsServedIsNoGap(t *testing.T) {
	r := upgradeAgain(t, 0)
	r.wantTrueTime("with two upgraded brokers")
	r.start(r.machines...)
	r.wantTrueTime("after a restart of all")
}

func TestWrongClockAmongOlderVersionsAgesNothing(t *testing.T) {
	upgradeAgain(t, 8*day).wantAge("with two upgraded brokers", begin, 0)
}

func TestOlderMinorityHasNotServedAlone(t *testing.T) {
	r := newRig(t, 0, 0, 0)
	r.stop(r.machines...)
	r.pass(8 * day)
	upgraded := r.machines[:2]
	for _, m := range upgraded {
		m.Clock = New(func() mem.Now { return mem.Now{Mono: r.elapsed, Wall: r.wall()} })
		if err := m.Load([]*storage.Dir{m.dir}); err != nil {
			t.Fatal(err)
		}
		m.SetOlderVoters(3, 3) // the two were upgraded during the downtime
		m.Observe(2, wire.ClockReading{}, 0)
	}
	for _, m := range upgraded {
		r.poll(m)
		m.TrySettle(2)
	}
	r.pass(0)
	r.wantAge("after downtime in the middle of an upgrade", begin, 0)
}

func TestDowntimeStaysAGapIfOneUpgradedBrokerStartsFirst(t *testing.T) {
	r := newRig(t, 0, 0, 0)
	r.stop(r.machines...)
	r.pass(8 * day)
	m := r.machines[0]
	m.Clock = New(func() mem.Now { return mem.Now{Mono: r.elapsed, Wall: r.wall()} })
	if err := m.Load([]*storage.Dir{m.dir}); err != nil {
		t.Fatal(err)
	}
	m.SetOlderVoters(1, 3)
	m.Observe(2, wire.ClockReading{}, 0)
	m.Tick(2)
	m.TrySettle(1)
	r.pass(0)
	r.start(r.machines[1])
	r.wantAge("once the second confirms the time", begin, 0)
}
