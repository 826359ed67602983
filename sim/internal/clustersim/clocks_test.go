package clustersim

import (
	"testing"
	"time"
)

func TestAllClocksStep(t *testing.T) {
	const step = 8 * 60 * 60 * 1000
	for _, apart := range []time.Duration{0, time.Second} {
		script(t, "async", func(s scenario) {
			epoch := s.state().PartitionEpoch
			stepped := func() bool {
				return s.leader().process.b.Set().Replica(s.producer.id).View().Log.LastAppendTime() > s.Now.Wall+step/2
			}
			for _, n := range s.nodes {
				s.pass(apart)
				s.within(0, "the old time while a clock shows it", func() bool { return !stepped() })
				n.skew = step
			}
			s.within(time.Second, "appends at the new time", stepped)
			for _, n := range s.nodes {
				n.skew = 0
			}
			s.pass(2 * time.Second)
			s.writesResume(time.Second)
			s.within(0, "no change of leader or ISR", func() bool { return s.state().PartitionEpoch == epoch })
		})
	}
}
