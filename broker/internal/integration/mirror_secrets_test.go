package integration

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestStoredSecretsAreEncrypted(t *testing.T) {
	testenv.Medium(t)
	keyA, keyB := strings.Repeat("A", 43)+"\n", strings.Repeat("Q", 43)+"\n"
	var file atomic.Value
	file.Store("")
	keys := func(c *broker.Config, env *broker.Env) {
		if file.Load() != "" {
			c.StoreKeyFile = "keys"
		}
		env.ReadStoreKeys = func() ([]byte, error) { return []byte(file.Load().(string)), nil }
	}
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, keys, logins)
		restartWith := func(keys string) {
			file.Store(keys)
			b.Stop(1)
			b.Restart(1)
			time.Sleep(5 * time.Second)
		}
		stored := func() bool {
			item, _ := b.Broker(1).Image().Get("mirrors", "dr")
			return bytes.Contains(item.Value, []byte("secret"))
		}
		a.create("orders", 1)
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "admin", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.want("the password is plain without keys", stored(), true)
		restartWith(keyA)
		b.want("the password is plain with keys", stored(), false)

		restartWith(keyB)
		a.must(a.write("orders", "one"))
		time.Sleep(40 * time.Second)
		b.fails(b.findings(), "is needed by: 1 mirrors")
		b.fails(b.findings(), "the stored credentials: STORE_KEY")

		file.Store(keyB + keyA)
		b.must(b.Broker(1).ReloadStoreKeys())
		b.settle("dr")
		time.Sleep(5 * time.Second)
		restartWith(keyB) // the secrets have been encrypted again
		spec.Access, spec.Rate = wire.MirrorAccess{}, 1<<20
		b.must(b.UpdateMirror(b.ctx, spec, false))
		b.want("the password is plain after an update", stored(), false)
		a.must(a.write("orders", "two"))
		b.settle("dr")
		b.want("records", b.values("orders"), a.values("orders"))
	})
}
