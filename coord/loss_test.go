package coord

import "testing"

func TestDeclareLoss(t *testing.T) {
	s := replicated(t)
	old := s.Partition(p0)
	loss := DeclareLoss{p0, old.LeaderEpoch, 7}
	s.do(loss)
	if p := s.Partition(p0); p.Leader != old.Leader || p.LeaderEpoch <= old.LeaderEpoch || p.LossEpoch != p.LeaderEpoch || p.LossOffset != 7 {
		t.Fatalf("%+v became %+v", old, p)
	}
	s.refuses(loss, "has ended")
}
