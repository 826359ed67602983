package bench

import (
	"io"
	"strings"
	"testing"
)

func TestHelpGivesTheWorkloadsOwnDefaults(t *testing.T) {
	for workload, nodes := range map[string]string{"backup": "1", "move": "2", "txn": "3"} {
		var out strings.Builder
		err := Run(t.Context(), []string{workload, "--help"}, nil, nil, &out, io.Discard)
		if err != nil || !strings.Contains(out.String(), "brokers to start (default "+nodes+")") {
			t.Errorf("%s --help: %v\n%s", workload, err, &out)
		}
	}
}
