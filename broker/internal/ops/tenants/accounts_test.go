package tenants

import (
	"cmp"
	"encoding/json"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestDirectoryFollowsUsersAndQuotas(t *testing.T) {
	h := nodetest.New(t)
	h.Create("orders", "owner=user:ann")
	d := new(directory).next(h.Node.Image())
	f := func(op coord.Op, tenant string, reassigns bool) {
		t.Helper()
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{op}}))
		old, image := d, h.Node.Image()
		d = d.next(image)
		got := cmp.Or(d.account(image.Topic("orders")), new(account)).name
		if got != tenant || d.reassigns(old, image) != reassigns {
			t.Errorf("the topic counts for %q; reassigns is %v", got, d.reassigns(old, image))
		}
	}
	user := func(name, tenant string) coord.Op {
		value, _ := json.Marshal(auth.User{Tenant: tenant})
		return coord.Op{Table: auth.UserTable, Key: name, Value: value, Delete: tenant == ""}
	}
	quota := func(tenant string, bytes int64) coord.Op {
		value := admission.EncodeQuota(wire.Quota{StoredBytes: bytes})
		return coord.Op{Table: admission.QuotaTable, Key: admission.QuotaKey(wire.QuotaTenant, tenant), Value: value, Delete: bytes == 0}
	}

	f(user("ann", "web"), "", false)
	f(quota("web", 1), "web", true) // the first quota finds the older users
	f(quota("web", 2), "web", false)
	f(user("bob", "web"), "web", false) // who owns nothing
	f(quota("default", 1), "web", true)
	f(user("ann", ""), "default", true)
	f(quota("default", 0), "", true)
}
