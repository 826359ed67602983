//go:build mutants

package torture

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// TestExactlyOnceMutants plants bugs in real brokers. Those that need a failover
// at the right moment get several runs.
func TestExactlyOnceMutants(t *testing.T) {
	f := func(mutant, workload, finding string) {
		t.Run(mutant, func(t *testing.T) {
			t.Setenv("TERALOG_MUTANT", mutant)
			var err error
			for run := 0; run < 5 && err == nil; run++ {
				args := []string{"--nodes", "3", "--minutes", "0.1", "--records", "5000", "--workloads", workload, "--dir", t.TempDir()}
				err = Run(t.Context(), args, nil, io.Discard, io.Discard)
			}
			if !strings.Contains(fmt.Sprint(err), finding) {
				t.Fatalf("got %v, want a finding with %q", err, finding)
			}
		})
	}
	f("abort not indexed", "bank", "bank: ")
	f("old instance not fenced", "bank", "zombie write")
	f("delayed record released early", "delays", "ms early")
	f("release intent dropped at failover", "delays", "was lost")
	f("release repeated under a new epoch", "delays", "delivered twice")
}
