package coord

import "testing"

func TestRaiseLevelOfRunningCluster(t *testing.T) {
	s := replicated(t)
	old := s.registration(4, true)
	old.MaxLevel = Level2
	s.do(old)
	s.refuses(RaiseLevel{Level3}, "node 4 supports feature level 2 at most")

	s.restart(4, true)
	voter := s.Broker(1)
	if s.do(RaiseLevel{Level3}); s.Level() != Level3 || s.Broker(1) != voter {
		t.Fatalf("level %d, and the voter's registration is now %+v", s.Level(), s.Broker(1))
	}
}
