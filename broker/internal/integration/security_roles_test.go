package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (s *secured) alterRoles(user, grant, revoke string) {
	s.t.Helper()
	s.want(nil, s.admin.AlterRoles(s.t.Context(), user, strings.Fields(grant), strings.Fields(revoke)))
}

// wantCheck asks whether a principal may read orders.
func (s *secured) wantCheck(c *client.Client, principal string, allowed bool, reason string) {
	s.t.Helper()
	got, err := c.CheckACL(s.t.Context(), wire.CheckACLRequest{Principal: principal, Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead})
	if err != nil || got.Allowed != allowed || !strings.Contains(got.Reason, reason) {
		s.t.Errorf("check of %q: got %+v, %v; want %t by %q", principal, got, err, allowed, reason)
	}
}

func TestRolesAllowAndDeny(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.addRules(allowance("role:team", wire.OpAll, "*"), denial("role:trainee", wire.OpRead, "orders"),
			wire.ACL{Principal: "role:team", Op: wire.OpRead, Type: wire.ResourceGroup, Name: "pay"})
		s.want(wire.CodeDenied, s.produce(s.alice, 1))
		s.alterRoles("alice", "team", "")
		s.want(nil, s.produce(s.alice, 1))
		s.createTopic(s.alice, "made") // which the controller checks again
		s.want(nil, failAll(ctx, s.alice, "pay", "orders"))
		_, other := s.ordersLeader()
		s.web(other, "alice").post("records?topic=orders", `{"key":"k"}`, 200)
		s.wantCheck(s.admin, "alice", true, "role:team")
		s.wantCheck(s.admin, "role:team", true, "role:team")
		s.wantCheck(s.admin, "role:other", false, "no rule")

		s.want(nil, s.admin.AlterUser(ctx, wire.User{Name: "alice", Tenant: "shop"})) // as older programs do
		s.want(nil, s.admin.SetPassword(ctx, "alice", canary))
		s.alterRoles("alice", "trainee", "")
		s.wantCheck(s.client("alice"), "", false, "role:trainee")
		s.web(other, "alice").get("fetch?topic=_dlq.pay&offset=0", 403)
		if users, err := s.admin.ListUsers(ctx); err != nil || users[1].Roles != "team,trainee" {
			s.t.Errorf("got the users %+v, %v", users, err)
		}
		if r := s.trail()["user.alter alice"]; len(r) != 3 || !strings.HasSuffix(r[2].Detail, "roles=team,trainee") {
			s.t.Errorf("got the audit records %+v", r)
		}
	})
}

func TestRolesApplyToWorkInProgress(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.addRules(allowance("role:team", wire.OpAll, "*"))
		s.alterRoles("alice", "team", "")
		s.createTopic(s.alice, "later", toOrders)
		s.want(nil, s.delayVia(s.alice, "later", "5s"))
		s.scheduleOrder(s.alice, 5*time.Second)
		parked := make(chan wire.Code)
		go func() { parked <- s.fetchCode(s.aliceConn(), "orders", 20*time.Second) }()
		time.Sleep(time.Second)
		s.alterRoles("alice", "", "team")
		s.want(nil, s.produce(s.admin, 1))
		s.want(wire.CodeDenied, <-parked)
		s.wantDelivered("orders", 1, "delays_denied")
		s.alterRoles("alice", "team", "")
		s.wantDelivered("orders", 3, "")
	})
}

func TestUserWithTheNameOfARole(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(wire.CodeInvalidName, s.admin.CreateUser(ctx, wire.User{Name: "role:new"}, canary))

		alice, _ := s.Broker(1).Image().Get("users", "alice")
		s.want(nil, submitCommand(s.Broker(1), coord.Put{Ops: []coord.Op{ // as a release stored them
			{Table: "users", Key: "role:ops", Value: alice.Value},
			{Table: "acls", Key: "role:ops\x00*\x00*\x00\x02\x02\x00\x00"},
		}}))
		old := s.client("role:ops")
		s.want(wire.CodeDenied, s.produce(old, 1))
		_, err := old.CreateTopic(ctx, client.TopicSpec{Name: "after"})
		s.want(wire.CodeDenied, err)
		s.wantCheck(old, "role:ops", false, "no rule")
		s.alterRoles("role:ops", "ops", "")
		s.want(nil, s.produce(old, 1))
	})
}
