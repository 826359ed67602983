package integration

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestCatchUpThroughAClockStepAndARestart(t *testing.T) {
	var step atomic.Int64
	stepping := func(_ *broker.Config, env *broker.Env) {
		clock := env.Now
		env.Now = func() mem.Now {
			now := clock()
			now.Wall += step.Load()
			return now
		}
	}
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.produce(s.admin, 200))
		o := client.GroupOffset{}
		o.Topic = "orders"
		f := func(seconds int, want wire.CatchUpState, left time.Duration) {
			for range seconds {
				time.Sleep(time.Second)
				o.Offset += 2
				s.want(nil, s.admin.SetGroupOffsets(ctx, "g", o))
			}
			d, err := s.admin.DescribeGroup(ctx, "g")
			s.want(nil, err)
			if got := d.Slowest().CatchUp; got.State != want || (time.Duration(got.Millis)*time.Millisecond-left).Abs() > 2*time.Second {
				s.t.Errorf("at offset %d: got %v, want %v in %v", o.Offset, got, want, left)
			}
		}
		f(20, wire.CatchUpGaining, 80*time.Second)
		step.Store(time.Hour.Milliseconds())
		f(10, wire.CatchUpGaining, 70*time.Second)
		s.Stop(1)
		s.Restart()
		f(1, wire.CatchUpNoMembers, 0)
		f(19, wire.CatchUpGaining, 50*time.Second)
	}, stepping)
}
