package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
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

// The rules are those that docs/reference/rights.md lists for older clients.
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

// failAll runs a handler until every record of the topic is a dead letter.
func failAll(ctx context.Context, c *client.Client, group, topic string) error {
	return c.Handle(ctx, client.HandlerOptions{
		GroupOptions: client.GroupOptions{Group: group, Topics: []string{topic}, Range: client.Range{To: client.End()}},
		Retry:        client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Second}},
	}, func(context.Context, client.Delivery) error { return errors.New("down") })
}

func TestHandlerRightsFollowTheGroup(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.allow(wire.OpRead)
		s.want(nil, s.produce(s.admin, 1))
		for _, group := range []string{"pay", "team/pay", strings.Repeat("g", wire.MaxGroupName)} {
			s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: group}))
			s.want(nil, failAll(ctx, s.alice, group, "orders"))
			if r, err := s.alice.Redrive(ctx, group, client.RedriveOptions{}); err != nil || r.Moved != 1 {
				s.t.Errorf("redrive %s: %+v, %v", group, r, err)
			}
		}
		s.want(nil, s.admin.AddPartitions(ctx, "orders", 4, false))
		s.want(nil, failAll(ctx, s.alice, "pay", "orders"))

		s.want(nil, failAll(ctx, s.admin, "pay.eu", "orders"))
		for _, topic := range []string{"_dlq.pay.eu", wire.RetryTopic("pay.eu", "orders")} {
			_, err := s.alice.Offset(ctx, topic, 0, client.End())
			s.want(wire.CodeDenied, err)
		}

		// An older client of the same group consumes a topic that she may not read.
		_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: wire.RetryTopic("pay", "salaries")})
		s.want(nil, err)
		time.Sleep(time.Second)
		_, err = s.alice.Redrive(ctx, "pay", client.RedriveOptions{})
		s.want(wire.CodeDenied, err)
	})
}

func TestGroupCannotClaimAGeneratedName(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		topic := wire.DeadLetterTopic("team/pay")
		_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: topic}) // as an older client or a mirror does
		s.want(nil, err)
		_, err = s.admin.CreateTopic(ctx, client.TopicSpec{Name: wire.RetryTopic("team/pay", "orders")})
		s.want(nil, err)
		s.allow(wire.OpRead)
		for _, c := range []struct {
			group string
			want  error
		}{{strings.TrimPrefix(topic, "_dlq."), wire.CodeDenied}, {"team/pay", nil}} {
			s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: c.group}))
			_, err = s.alice.Redrive(ctx, c.group, client.RedriveOptions{})
			s.want(c.want, err)
		}
	})
}

func TestGroupCannotClaimLettersOfUnknownOrigin(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "_dlq.salaries"})
		s.want(nil, err)
		s.allow(wire.OpRead)
		s.want(nil, s.produce(s.admin, 1))
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: "*"}))
		_, err = s.alice.Redrive(ctx, "salaries", client.RedriveOptions{Discard: true})
		s.want(wire.CodeDenied, err)
		s.want(wire.CodeDenied, failAll(ctx, s.alice, "salaries", "orders"))

		s.want(nil, failAll(ctx, s.admin, "salaries", "orders"))
		_, err = s.alice.Redrive(ctx, "salaries", client.RedriveOptions{})
		s.want(nil, err)
	})
}

func TestHealthWarnsOfGrantsThatReachAnotherGroup(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.CreateACLs(ctx,
			wire.ACL{Principal: "alice", Op: wire.OpRead, Type: wire.ResourceGroup, Name: "pay"},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceTopic, Name: "_retry.pay.", Prefixed: true},
			wire.ACL{Principal: "alice", Op: wire.OpAll, Type: wire.ResourceGroup, Name: "_dlq.pay", Prefixed: true}))
		for want, group := range []string{"pay", "payroll", "pay.eu"} {
			for _, name := range []string{wire.DeadLetterTopic(group), wire.RetryTopic(group, "orders")} {
				_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: name})
				s.want(nil, err)
			}
			d, err := s.admin.Health(ctx)
			if s.want(nil, err); strings.Count(fmt.Sprint(d), "acl_overreach") != want {
				s.t.Errorf("with the group %s: %+v", group, d)
			}
		}
	})
}
