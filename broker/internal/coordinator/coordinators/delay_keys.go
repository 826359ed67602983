package coordinators

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// CancelKeys cancels the pending records of some keys, in whichever shards they are.
func (d *Delays) CancelKeys(who *admission.Caller, req *wire.CancelKeysRequest, reply func(wire.Message, error)) {
	size := 0
	for _, k := range req.Keys {
		size += len(k.Key)
	}
	if n := len(req.Keys); n == 0 || n > wire.MaxCancelledKeys || n > 1 && size > wire.MaxCancelledKeyBytes || size > wire.MaxScheduleBytes {
		reply(nil, wire.Errorf(wire.CodeInvalidRequest, "%d keys of %d bytes; want 1 to %d, of at most %s",
			n, size, wire.MaxCancelledKeys, units.FormatSize(wire.MaxCancelledKeyBytes)))
		return
	}
	d.node.Barrier(func(err error) { // a record may be in a partition that has just been added
		if err == nil {
			err = d.admitCancellation(who, req.Topic, int64(size))
		}
		if err != nil {
			reply(nil, err)
			return
		}
		all := peer.CancelInShardRequest{Session: req.Session, Txn: req.Txn, Topic: req.Topic, Keys: req.Keys, FirstAttempt: req.FirstAttempt}
		d.coordinator.CancelKeys(all, func(sum peer.CancelInShardResponse, err error) {
			reply(&wire.CancelKeysResponse{Cancelled: sum.Cancelled, More: sum.More}, err)
		})
	})
}

// admitCancellation ignores a full disk, since cancelling frees space.
func (d *Delays) admitCancellation(who *admission.Caller, id wire.TopicID, bytes int64) error {
	topic, err := d.data.ResolveFor(who, wire.OpWrite, d.node.Image(), wire.PartitionID{Topic: id})
	if err != nil {
		return err
	}
	if topic.Config.DelayTarget != "" {
		return wire.Errorf(wire.CodeInvalidRequest, "%s is a delay topic; cancel in its target, or write the key to it with a null value", topic.Name)
	}
	now, quota := d.node.Now(), d.data.Admission.TopicQuota(who, topic)
	if err := quota.Check(now, true); err != nil {
		return err
	}
	quota.Charge(now, bytes, 1)
	return nil
}

// CancelInShard serves another broker's CancelKeys, or the tombstones that another shard has taken.
func (d *Delays) CancelInShard(req *peer.CancelInShardRequest, reply func(wire.Message, error)) {
	d.coordinator.CancelInShard(req, func(resp peer.CancelInShardResponse, err error) { reply(&resp, err) })
}
