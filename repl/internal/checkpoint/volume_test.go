package checkpoint

import (
	"testing"
	"time"
)

func TestRecoveryPointsByVolume(t *testing.T) {
	for _, c := range []struct {
		name   string
		logs   int
		bytes  int64 // per log and period
		points int   // in maxBehindPeriods
	}{
		{"one log", 1, 100, 60},
		{"a dozen", 12, 1 << 20, 120},
		{"thousands of quiet logs", 5000, 100, 5000},
		{"thousands of busy logs", 4096, 16 << 10, 15 * 4096},
	} {
		t.Run(c.name, func(t *testing.T) {
			owner, logs, points := New(Config{}), make([]Log, c.logs), 0
			for i := range logs {
				logs[i].owner = owner
				logs[i].fallBehind(c.bytes)
			}
			for range maxBehindPeriods {
				var left int64
				for i := range logs {
					if logs[i].dueByVolume() {
						logs[i].catchUp()
						points++
					}
					left += logs[i].behind.Load()
					logs[i].fallBehind(c.bytes)
				}
				want(t, "recovery is bounded", left <= maxBehindBytes, true)
			}
			want(t, "recovery points", points, c.points)
		})
	}
}

func TestRollAndNewEpochNeedPromptCheckpoint(t *testing.T) {
	r := newRig(t)
	prompt := func() bool {
		r.l.Flushed(0)
		return r.l.changed.Swap(false)
	}
	prompt()
	r.Append(0)
	want(t, "after an append", prompt(), false)
	r.Append(1)
	want(t, "in a new epoch", prompt(), true)
	want(t, "roll", r.Log.Roll(), nil)
	want(t, "after a roll", prompt(), true)
}

func TestIdleCheckpointerRests(t *testing.T) {
	r := newRig(t)
	for range 6 {
		r.round()
	}
	want(t, "idle pause", r.c.pause(r.Runtime.Mono()), time.Second)
	r.l.Flushed(r.Append(0).Bytes)
	r.round()
	want(t, "busy pause", r.c.pause(r.Runtime.Mono()), time.Second/rounds)
}
