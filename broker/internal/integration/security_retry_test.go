package integration

import (
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A client whose response was lost repeats its request against changed metadata.
func TestSecurityChangesCanBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		verifiers, err := wire.NewVerifiers("a long password")
		if err != nil {
			t.Fatal(err)
		}
		user := wire.User{Name: "app"}
		for _, req := range []wire.Message{
			&wire.SetQuotaRequest{Request: wire.UUID{1}, Quota: wire.Quota{Scope: wire.QuotaUser, Name: "app", Bytes: 1 << 20}},
			&wire.AlterUserRequest{Request: wire.UUID{2}, Action: wire.UserCreate, User: user, Verifiers: verifiers},
			&wire.AlterUserRequest{Request: wire.UUID{3}, Action: wire.UserSetPassword, User: user, Verifiers: verifiers},
			&wire.AlterUserRequest{Request: wire.UUID{4}, Action: wire.UserDelete, User: user},
		} {
			for attempt := range 2 {
				if err := c.Call(1, req, req.API().NewResponse()); err != nil {
					t.Fatalf("attempt %d of %+v: %v", attempt+1, req, err)
				}
			}
		}
	})
}
