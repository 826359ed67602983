//go:build mutants

package torture

import (
	"encoding/json"
	"flag"
	"io"
	"regexp"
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

// With min.insync.racks ignored, one site acknowledges alone during the cut, and takes those records with it.
func TestSiteMutants(t *testing.T) {
	if !*siteMutants {
		t.Skip("takes a minute; needs -site-mutants")
	}
	t.Setenv("TERALOG_MUTANT", "commit on one rack")
	args := []string{"--sites", "2", "--faults", "site-cut-and-loss", "--workloads", "none", "--minutes", "0.1", "--dir", t.TempDir()}
	err := Run(t.Context(), args, nil, io.Discard, io.Discard)
	if err == nil || !regexp.MustCompile(`records are gone|TRUNCATED|OUT_OF_ORDER|has record \d+ at offset`).MatchString(err.Error()) {
		t.Fatalf("got %v, want a loss of records", err)
	}
	t.Log(err)
}

var siteMutants = flag.Bool("site-mutants", false, "run TestSiteMutants")
