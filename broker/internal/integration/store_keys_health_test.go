package integration

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The tests of package backup cover keys that objects need.
func TestUnusedKeyIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var keyless, outage atomic.Bool
		store := vfs.NewMemFS(1)
		store.BeforeOp(func(vfs.Op) error {
			if outage.Load() {
				return syscall.EIO
			}
			return nil
		})
		c := testcluster.Start(t, 1, func(c *broker.Config, env *broker.Env) {
			if c.TierURL, env.TierFS = "file:///tier", store; !keyless.Load() {
				c.StoreKeyFile = "keys"
			}
			env.ReadStoreKeys = func() ([]byte, error) { return []byte(strings.Repeat("A", 43)), nil }
		})
		check := func(when string, plainWrites bool, finding string) {
			t.Helper()
			time.Sleep(25 * time.Second)
			var resp wire.HealthResponse
			if err := c.Call(1, &wire.HealthRequest{}, &resp); err != nil {
				t.Fatal(err)
			}
			got := fmt.Sprint(resp.Findings)
			if !strings.Contains(got, finding) || strings.Contains(got, "store_key") != (finding != "") {
				t.Errorf("%s: the findings are %s, want %q", when, got, finding)
			}
			if err := storekeys.CheckWrite(c.Broker(1).Image(), nil); (err == nil) != plainWrites {
				t.Errorf("%s: a broker without keys gets %v", when, err)
			}
		}
		check("with the key", false, "")

		keyless.Store(true)
		outage.Store(true)
		c.Stop(1)
		c.Restart(1)
		check("while the store cannot be listed", false, "may be needed")
		outage.Store(false)
		check("once it shows no object", true, "")
	})
}
