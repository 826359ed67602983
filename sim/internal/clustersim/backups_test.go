package clustersim

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/sim/testenv"
)

// TestBackups runs one seed, or those from 0 to below TERALOG_BACKUP_SEEDS.
func TestBackups(t *testing.T) {
	testenv.Medium(t)
	seeds, _ := strconv.ParseUint(os.Getenv("TERALOG_BACKUP_SEEDS"), 10, 32)
	for seed := range max(seeds, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := runBackups(seed, nil)
			if r.Violation != "" || r.Seen["backup restored"] == 0 {
				t.Fatalf("%s\n%s", r.Violation, r.Last)
			}
			if seed%16 == 1 {
				// The bubble fails if a killed broker leaves a coroutine.
				synctest.Test(t, func(t *testing.T) {
					if got := runBackups(seed, nil).Hash; got != r.Hash {
						t.Errorf("hash of the second run: got %x, want %x", got, r.Hash)
					}
				})
			}
			t.Logf("%d backups completed under faults, %d deleted, %d restored, %d of them after a cancellation",
				r.Seen["backup taken under faults"], r.Seen["backup deleted"], r.Seen["backup restored"], r.Seen["restore cancelled"])
		})
	}
}
