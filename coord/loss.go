package coord

import (
	"github.com/teralog/teralog/wire"
)

// DeclareLoss records that the leader of a partition is about to give up
// committed records, the first at Offset. It begins a leader epoch that counts as
// unclean, so that whatever depends on those records recovers as it does after an
// unclean election.
type DeclareLoss struct {
	ID     wire.PartitionID
	Epoch  wire.Epoch // the current leader epoch
	Offset wire.Offset
}

func (c DeclareLoss) decide(d *decision) error {
	t, err := d.image.Resolve(c.ID)
	if err != nil {
		return err
	}
	x := d.begin(t, int(c.ID.Partition))
	if x.Leader == wire.NoNode || x.LeaderEpoch != c.Epoch {
		return wire.Errorf(wire.CodeFencedEpoch, "leader epoch %d of %s/%d has ended", c.Epoch, t.Name, c.ID.Partition)
	}
	x.lead(x.Leader)
	x.LossEpoch, x.LossOffset = x.LeaderEpoch, c.Offset
	x.finish()
	return nil
}
