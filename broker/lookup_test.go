package broker_test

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
