//go:build linux

package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/suite"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testenv"
)

func TestPlan(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("starts seven brokers")
	}
	var out bytes.Buffer
	args := strings.Fields("plan --messages-per-day 1e12 --size 1KiB --replicas 3 --retention 7d --check --rate 2k --warm-up 10ms --duration 50ms --disk-rate 2GB -o json --dir")
	if err := Run(t.Context(), append(args, t.TempDir()), StartChild, nil, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	var r suite.PlanReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	// A week is 7e12 records of 1,024 bytes and their framing.
	if stored := r.Cluster.ObjectBytes / 7e12; stored < 1024 || stored > 1200 || r.Measured.Produce <= 0 || r.Check.Measured <= 0 || r.Cluster.Brokers < 50 {
		t.Fatal(out.String())
	}
	r.Write(&out, "text")
	for _, want := range []string{"2000 MB/s per broker", "Measured on", "predicted", "an estimated 18 cores", "Extrapolated to 23148148 records/s"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

func TestPlanUsage(t *testing.T) {
	for _, bad := range []string{"messages-per-day=0", "messages-per-day=NaN", "messages-per-day=1,5", "peak=0.5", "utilization=70",
		"replicas=0", "readers=-1", "retention=0s", "cores=0", "serial-share=2", "disk=0", "size=0", "rounds=0", "network=Inf", "duration=0s", "audit=true"} {
		err := Run(t.Context(), []string{"plan", "--messages-per-day=2T", "--" + bad}, nil, nil, io.Discard, io.Discard)
		if name, _, _ := strings.Cut(bad, "="); exitcode.Of(err) != exitcode.Usage || !strings.Contains(err.Error(), name) {
			t.Errorf("--%s: %v", bad, err)
		}
	}
}

func TestPlanForOrders(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("starts seven brokers")
	}
	var out bytes.Buffer
	args := strings.Fields("plan --messages-per-day 1e11 --size 300 --orders --tls --audit --rate 2k --warm-up 5s --duration 2s --disk-rate 2GB -o json --dir")
	if err := Run(t.Context(), append(args, t.TempDir()), StartChild, nil, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	var r suite.PlanReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	// The second reader is the upload to object storage.
	if m := r.Measured; m.OrderCPU <= 0 || r.Cluster.Needs[0].Amount != r.Cluster.PeakRate*(m.OrderCPU+m.Read) {
		t.Fatal(out.String())
	}
}
