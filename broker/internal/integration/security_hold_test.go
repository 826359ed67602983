package integration

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestHoldsBindSuperusersAndNeedTheCluster(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.addRules(allowance("alice", wire.OpAll, "orders"))
		s.want(nil, s.produce(s.alice, 3))
		s.want(wire.CodeDenied, s.alice.Operator().HoldTopic(ctx, "orders", time.Time{}))
		s.want(nil, s.admin.Operator().HoldTopic(ctx, "orders", time.Time{}))
		s.want(wire.CodeDenied, s.alice.Operator().ReleaseHold(ctx, "orders"))
		s.want(wire.CodeDenied, s.alice.AlterTopic(ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: " hold", Value: "OFF"}}}))
		_, err := s.admin.Trim(ctx, "orders", 0, 1)
		s.want(wire.CodeInvalidRequest, err)
		s.want(wire.CodeInvalidRequest, s.admin.DeleteTopic(ctx, s.orders))

		s.want(nil, s.admin.Operator().HoldTopic(ctx, "@audit", time.Now().Add(time.Hour)))
		trail, err := s.admin.DescribeTopics(ctx, "@audit")
		if err != nil || !client.HoldOf(trail[0]).Active() {
			t.Errorf("got %+v and %v, want the trail's hold", trail, err)
		}
		s.addRules(allowance("alice", wire.OpDescribe, wire.Wildcard))
		_, err = s.alice.DescribeTopics(ctx, "@audit")
		s.want(wire.CodeDenied, err)
		short := []wire.Setting{{Key: "retention.age", Value: "1s"}, {Key: "segment.age", Value: "1s"}}
		s.want(nil, s.admin.AlterTopic(ctx, "@audit", client.TopicChange{Set: short}))
		_, err = s.admin.Trim(ctx, "@audit", 0, 1)
		if err == nil {
			t.Error("the trail was trimmed")
		}
		time.Sleep(time.Minute)
		if got := len(s.trail()["user.create alice"]); got != 1 {
			t.Errorf("the trail has %d records of its first change, want 1", got)
		}
	})
}
