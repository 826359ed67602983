package broker

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func (r *rig) override(name, value string) error {
	req := manageapi.AlterSettingsRequest{Set: map[string]string{name: value}}
	if value == "" {
		req = manageapi.AlterSettingsRequest{Unset: []string{name}}
	}
	defer r.settle()
	return r.ask(manageapi.Request(manageapi.AlterSettings, req), new(wire.ManageResponse))
}

func TestOverridesLimitOpenConnections(t *testing.T) {
	r := newRig(t)
	r.create("t", 1)
	a := r.b.admission
	who := a.NewCaller(admission.DefaultTenant, "127.0.0.1:1", false)
	limited := func() (refused bool) {
		for range 5 {
			q := a.TopicQuota(who, r.b.Image().Topic("t"))
			q.Charge(r.b.env.Now(), 1<<20, 1)
			refused = a.Admit(who, 1<<20, admission.Writes) != nil || q.Check(r.b.env.Now(), true) != nil || a.AdmitPartitions(1) != nil
		}
		return refused
	}
	for name, value := range map[string]string{"connection-bytes": "1MiB", "connection-requests": "1", "tenant-bytes": "1MiB", "tenant-requests": "1",
		"topic-bytes": "1MiB", "topic-requests": "1", "create-rate": "1"} {
		if got := fmt.Sprint(limited(), r.override(name, value), limited(), r.override(name, ""), limited()); got != "false <nil> true <nil> false" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestOverridesAndTheFile(t *testing.T) {
	r := newRig(t)
	f := func(err error, wantErr string, warn int, unhealthy bool) {
		t.Helper()
		got, findings := r.b.admission.Defaults().Watermarks.Warn, fmt.Sprint(r.b.probeHealth().Findings())
		if !strings.Contains(fmt.Sprint(err), wantErr) || got != warn || strings.Contains(findings, "overrides_refused") != unhealthy {
			t.Fatalf("%v, disk-warn %d, findings %s", err, got, findings)
		}
	}
	f(r.override("disk-warn", "70"), "<nil>", 70, false)
	f(r.override("disk-refuse", "60"), "ascending", 70, false)
	f(r.override("disk-warn", "most"), "INVALID_SETTING", 70, false)
	r.kill(true)
	r.start()
	r.b.env.LogLevel = new(slog.LevelVar)
	file := r.b.config
	file.Disk.Warn, file.LogLevel = 50, "debug"
	if f(r.b.reloadSettings(&file), "<nil>", 70, false); r.b.env.LogLevel.Level() != slog.LevelDebug {
		t.Fatal("the log level has not changed")
	}
	file.Disk.Refuse = 60
	f(r.b.reloadSettings(&file), "ascending", 70, true)
	file.IgnoreOverrides = true
	f(r.b.reloadSettings(&file), "<nil>", 50, false)
}

func TestMeasurementCountsItsWindow(t *testing.T) {
	r := newRig(t)
	id := r.create("t", 2)
	r.write(id, 0, "before")
	var resp wire.ManageResponse
	r.begin(manageapi.Request(manageapi.Measure, manageapi.MeasureRequest{}), &resp)
	r.settle()
	r.write(id, 1, "a", "b")
	size := float64(r.read(fetchOf(id, 1, 0))[0].Bytes)
	r.pass(2 * time.Second)
	var a manageapi.Activity
	if err := manageapi.Decode(resp.Body, &a); err != nil || len(a.Partitions) != 1 {
		t.Fatal(resp.Body, err)
	}
	if p := a.Partitions[0]; p.Partition != 1 || p.Records == 0 || p.BytesOut != p.BytesIn || math.Abs(2*p.BytesIn/p.Records-size) > 1 {
		t.Fatal(resp.Body)
	}
}
