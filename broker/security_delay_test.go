package broker_test

import (
	"context"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestDelayTargetNeedsTheRightToWriteIt(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		spec := client.TopicSpec{Name: "orders-later", Settings: []wire.Setting{{Key: "delay.target", Value: "orders"}}}
		s.allow(wire.OpCreate)
		_, err := s.alice.CreateTopic(ctx, spec)
		s.want(wire.CodeDenied, err)
		s.allow(wire.OpWrite)
		_, err = s.alice.CreateTopic(ctx, spec)
		s.want(nil, err)
	})
}
