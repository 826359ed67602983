package integration

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestLookupIsAuthorizedAndAudited(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.AlterTopic(ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "audit", Value: "reads"}}}))
		s.want(nil, s.produce(s.admin, 3))
		absent := client.LookupOptions{Filter: wire.Filter{Key: []byte("absent")}}
		s.allow(wire.OpDescribe)
		_, err := s.alice.Lookup(ctx, "orders", absent)
		s.want(wire.CodeDenied, err)
		s.allow(wire.OpRead)
		_, err = s.alice.Lookup(ctx, "orders", absent)
		s.want(nil, err)
		time.Sleep(2 * time.Minute)
		reads := s.trail()["read orders"]
		if !slices.ContainsFunc(reads, func(r wire.AuditRecord) bool { return r.Outcome == "ok" }) {
			t.Errorf("got the audit records %+v, want one for the look-up that found nothing", reads)
		}
	})
}

func TestSearchOfDelaysIsAuthorizedAndAudited(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.AlterTopic(ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "audit", Value: "reads"}}}))
		s.scheduleOrder(s.admin, time.Hour)
		time.Sleep(time.Second)
		search := func(topic wire.TopicID) error {
			req := &wire.ListDelaysRequest{Topic: topic, Limit: 1, Search: &wire.Filter{Key: []byte("absent")}}
			return s.aliceConn().Do(ctx, req, new(wire.ListDelaysResponse))
		}
		s.allow(wire.OpDescribe)
		s.want(wire.CodeDenied, search(s.orders))
		if search(0) == nil {
			t.Error("a search of all topics succeeded")
		}
		s.allow(wire.OpRead)
		s.want(nil, search(s.orders))
		time.Sleep(2 * time.Minute)
		reads := s.trail()["read orders"]
		for _, outcome := range []string{"denied", "ok"} {
			if !slices.ContainsFunc(reads, func(r wire.AuditRecord) bool { return r.Outcome == outcome }) {
				t.Errorf("got the audit records %+v, want one with the outcome %s", reads, outcome)
			}
		}
	})
}

func TestDeadLettersStayRelatedWithoutTheirRetryTopic(t *testing.T) {
	withLogins(t, 1, func(_ context.Context, s *secured) {
		s.failOrders(1)
		s.createTopic(s.admin, "other")
		s.purgeTopic(wire.RetryTopic("pay", "orders"))
		s.web(1, "admin").get("lookup/related?topic=orders", 200, "_dlq.pay")
		s.web(1, "admin").get("lookup/related?topic=other", 200, `"topics":[]`)
	})
}
