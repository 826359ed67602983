package clustersim

import (
	"fmt"
	"os"
	"strconv"
	"testing"
)

// TestBackups runs one seed, or those from 0 to below TERALOG_BACKUP_SEEDS.
func TestBackups(t *testing.T) {
	seeds, _ := strconv.ParseUint(os.Getenv("TERALOG_BACKUP_SEEDS"), 10, 32)
	for seed := range max(seeds, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := runBackups(seed, nil)
			if r.Violation != "" || r.Seen["backup restored"] == 0 {
				t.Fatalf("%s\n%s", r.Violation, r.Last)
			}
			t.Logf("%d backups completed under faults, %d deleted, %d restored, %d of them after a cancellation",
				r.Seen["backup taken under faults"], r.Seen["backup deleted"], r.Seen["backup restored"], r.Seen["restore cancelled"])
		})
	}
}
