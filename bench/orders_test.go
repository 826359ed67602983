package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/orders"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testenv"
)

func TestOrders(t *testing.T) {
	testenv.Long(t)
	for _, flags := range []string{"--rate 200 --tls --audit", "--nodes 1 --unfinished 100 --max-batch 20 --work 1ms"} {
		var out bytes.Buffer
		args := strings.Fields("orders --warm-up 0s --duration 8s -o json " + flags)
		if err := Run(t.Context(), append(args, "--dir", t.TempDir()), StartChild, nil, &out, io.Discard); err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		var r orders.Result
		if err := json.Unmarshal(out.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		if r.Events == 0 || r.P99 <= 0 || r.Bytes < 300 || r.Flushes <= 0 {
			t.Errorf("%s: %s", flags, &out)
		}
	}
}

func TestOrdersUsage(t *testing.T) {
	for _, bad := range []string{"size=16", "partitions=0", "unfinished=0", "instances=0", "workers=0", "max-batch=0", "nodes=99", "duration=0s", "work=-1s"} {
		err := Run(t.Context(), []string{"orders", "--" + bad}, nil, nil, io.Discard, io.Discard)
		if name, _, _ := strings.Cut(bad, "="); exitcode.Of(err) != exitcode.Usage || !strings.Contains(err.Error(), name) {
			t.Errorf("--%s: %v", bad, err)
		}
	}
}
