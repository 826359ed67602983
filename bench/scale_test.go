package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/sim/testenv"
)

func TestScale(t *testing.T) {
	testenv.Medium(t)
	c, err := loadgen.StartCluster(t.Context(), cluster.Spawn, t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Remove()
	var out bytes.Buffer
	run := func(args ...string) error {
		return Run(t.Context(), append([]string{"scale", "--server", c.Servers()[0], "--warm-up", "0s", "--duration", "50ms", "--rate", "1k/s"}, args...),
			nil, nil, &out, io.Discard)
	}

	err = run("--processes", "3", "--broker-http", c.Process(1).HTTP, "-ojson")
	var got struct{ Steps []loadgen.ScaleStep }
	if err != nil || json.Unmarshal(out.Bytes(), &got) != nil || len(got.Steps) != 3 {
		t.Fatalf("%v: %s", err, &out)
	}
	var records int64
	for i, s := range got.Steps {
		if records += s.Records; s.Processes != i+1 || s.BrokerCores == nil || s.P50 > s.Max {
			t.Errorf("step %d: %+v", i, s)
		}
	}
	page, err := loadgen.ReadPage(t.Context(), c.Process(1).HTTP)
	if stored := page["teralog_produce_records_total"]; err != nil || stored != float64(records) {
		t.Errorf("the report has %d records and the broker %v: %v", records, stored, err)
	}

	for arg, want := range map[string]string{
		"--server=": "is required", "--processes=0": "1 to 256", "--runner= ": "expected a command", "--partitions=2": "has 1 partitions",
	} {
		if err := run(arg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", arg, err)
		}
	}
}
