package monitor

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire/peer"
)

func TestReadiness(t *testing.T) {
	h := nodetest.New(t)
	limits := h.NewPlane(admission.Config{}).Admission
	f := func(ready bool, reasons ...string) {
		t.Helper()
		h.Advance(5 * time.Second)
		if got := Readiness(h.Node, limits); got.Ready != ready || !slices.EqualFunc(got.Reasons, reasons, strings.Contains) {
			t.Fatalf("readiness %+v", got)
		}
	}

	f(false, "starting")
	h.Node.SetState(node.Serving)
	f(true)
	h.Must(h.Submit(coord.CreateTopic{Name: "t", Partitions: 2}))
	h.Dirs[1].Fail(syscall.EIO)
	f(true, "b is offline", "1 of 2 partitions")
	healthtest.Want(t, (&Storage{Node: h.Node, Admission: limits}).Health, h.Now(), "replica_offline")
	h.Node.SetState(node.Stopping)
	f(false, "stopping", "b is offline", "1 of 2 partitions")
}

func TestDiskAtItsWatermarkIsUnwritable(t *testing.T) {
	h := nodetest.New(t)
	m := &Isolation{Node: h.Node, Admission: h.NewPlane(admission.Config{Defaults: admission.Defaults{Watermarks: admission.Watermarks{Warn: 80, Refuse: 90, Protect: 100}}}).Admission}
	total, free, err := h.FS.Space("b")
	h.Must(err)
	for _, c := range []struct{ percent, unwritable int }{{85, 0}, {95, 1}, {50, 0}} {
		h.FS.SetCapacity((total - free) * 100 / int64(c.percent))
		m.Admission.PollDisk(h.Dirs[1])
		m.Check()
		var heartbeat peer.BrokerHeartbeatResponse
		if h.Node.Detector().Report(&heartbeat); len(heartbeat.Unwritable) != c.unwritable {
			t.Fatalf("at %d %% the heartbeat names %v", c.percent, heartbeat.Unwritable)
		}
	}
}

type refreshCounter int

func (c *refreshCounter) Refresh() { *c++ }

func TestCoordinatorsResumeOnceAfterIsolation(t *testing.T) {
	h := nodetest.New(t)
	var refreshes refreshCounter
	m := &Isolation{Node: h.Node, Admission: h.NewPlane(admission.Config{}).Admission, Events: h.Events, Coordinators: &refreshes, wasStale: true}
	h.Set.SetStale(true)
	m.Check()
	m.Check()
	if n := h.Events.Count(events.MetadataCurrent.Name); refreshes != 1 || n != 1 || h.Set.Isolated() {
		t.Fatalf("%d refreshes, %d events, isolated %t", refreshes, n, h.Set.Isolated())
	}
}
