//go:build mutants

package torture

import (
	"encoding/json"
	"flag"
	"io"
	"strings"
	"testing"
)

// TestTortureMutants runs a short torture on a broker that acknowledges before
// its fsync: the power cut takes records that it had called durable, which must
// be reported as loss, and by nothing else.
func TestTortureMutants(t *testing.T) {
	t.Setenv("TERALOG_MUTANT", "ack before fsync") // for the child
	var out strings.Builder
	err := Run(t.Context(), []string{"--minutes", "0.02", "--dir", t.TempDir(), "-o", "json"}, nil, &out, io.Discard)
	var r TortureReport
	if e := json.Unmarshal([]byte(out.String()), &r); e != nil {
		t.Fatal(e)
	}
	if err == nil || r.Lost["sync"] == 0 || !strings.Contains(err.Error(), "acknowledged records are gone") {
		t.Fatalf("acknowledged records lost: %v; %v", r.Lost, err)
	}
	t.Logf("%v", err)
}

var slowMutant = flag.Bool("slow-mutant", false, "run TestSlowBrokerMutants, which takes a minute")

func TestSlowBrokerMutants(t *testing.T) {
	if !*slowMutant {
		t.Skip("needs -slow-mutant")
	}
	t.Setenv("TERALOG_MUTANT", "slow follower kept")
	args := []string{"--nodes", "3", "--minutes", "0.1", "--faults", "slow", "--workloads", "none", "--seed", "3", "--dir", t.TempDir()}
	if err := Run(t.Context(), args, nil, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "still in the ISR") {
		t.Fatalf("got %v, want a slow broker that is still in the ISR", err)
	}
}
