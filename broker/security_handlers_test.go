package broker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestSecurityDelays(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		schedule := func(c *client.Client, want error) client.DelayID {
			p, err := c.NewProducer(client.ProducerOptions{})
			s.want(nil, err)
			defer p.Close()
			id, err := p.Schedule(ctx, client.Record{Topic: "orders"}, time.Now().Add(time.Hour))
			s.want(want, err)
			return id
		}
		id := schedule(s.admin, nil)
		for visible, op := range []wire.Op{wire.OpDescribe, wire.OpRead} {
			s.allow(op)
			schedule(s.alice, wire.CodeDenied)
			s.want(wire.CodeDenied, s.alice.CancelDelay(ctx, id))
			if pending, err := s.alice.ListDelays(ctx, "orders", 10); err != nil || len(pending.Records) != visible {
				s.t.Errorf("with %v, alice sees %+v, %v", op, pending, err)
			}
		}
		s.allow(wire.OpWrite)
		s.want(nil, s.alice.CancelDelay(ctx, id))
	})
}

// The rules are those that docs/security.md lists for handlers.
func TestSecurityHandlersAndRedrives(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpRead)
		s.want(nil, s.admin.CreateACLs(ctx,
			wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: "g"},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceTopic, Name: "_dlq.g"},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceTopic, Name: "_retry.g.", Prefixed: true},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceGroup, Name: "_dlq.g", Prefixed: true},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceTxnID, Name: "_dlq.g", Prefixed: true}))
		s.want(nil, s.produce(s.admin, 1))
		running, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		ended := s.alice.Handle(running, client.HandlerOptions{
			GroupOptions: client.GroupOptions{Group: "g", Topics: []string{"orders"}},
			Retry:        client.RetryPolicy{Delays: []time.Duration{time.Second}},
		}, func(context.Context, client.Delivery) error { return errors.New("down") })

		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "bob"}, canary))
		_, err := s.client("bob").Redrive(ctx, "g", client.RedriveOptions{})
		s.want(wire.CodeDenied, err)
		if r, err := s.alice.Redrive(ctx, "g", client.RedriveOptions{}); err != nil || r.Moved != 1 {
			s.t.Errorf("redrive: %+v, %v; Handle returned %v", r, err, ended)
		}
	})
}
