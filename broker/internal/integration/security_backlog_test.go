package integration

import (
	"context"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestBacklogGroupsNeedTheRightToDescribeThem(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.addRules(allowance("alice", wire.OpAll, "hot"))
		name := func(groups string) []wire.Setting { return []wire.Setting{{Key: "backlog.groups", Value: groups}} }
		_, err := s.alice.CreateTopic(ctx, client.TopicSpec{Name: "hot", Settings: name("theirs")})
		s.want(wire.CodeDenied, err)

		s.createTopic(s.admin, "hot", name("theirs")...)
		change := client.TopicChange{Set: name("theirs,hers")}
		s.want(wire.CodeDenied, s.alice.AlterTopic(ctx, "hot", change))
		rule := allowance("alice", wire.OpDescribe, "hers")
		rule.Type = wire.ResourceGroup
		s.addRules(rule)
		s.want(nil, s.alice.AlterTopic(ctx, "hot", change))
	})
}
