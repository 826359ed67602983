package brokerapi

import (
	"errors"

	"github.com/teralog/teralog/wire"
)

// ErrEndUnconfirmed says that a later leader could still commit records of earlier epochs after a log's end.
var ErrEndUnconfirmed = errors.New("a replica that is out of sync may have more of its older records")

// EndProbe returns a fetch position that asks the leader of an epoch whether earlier epochs are complete
// at end, a log end that it has reported. The position claims that one of their records follows,
// which a leader denies only once enough replicas match its log.
func EndProbe(id wire.PartitionID, epoch wire.Epoch, end wire.Offset) []wire.FetchPartition {
	return []wire.FetchPartition{{Topic: id.Topic, Partition: id.Partition, Epoch: epoch, LastEpoch: epoch - 1, Offset: end + 1, MaxBytes: 1}}
}

// CheckEndProbe returns nil if the results of an EndProbe confirm the end.
func CheckEndProbe(results []wire.FetchResult) error {
	if len(results) != 1 {
		return wire.ErrCorrupt
	}
	switch code := results[0].Code; code {
	case wire.CodeTruncated, wire.CodeOutOfRange, wire.CodeOK: // the last two if there is no earlier epoch
		return nil
	case wire.CodeOffsetNotAvailable:
		return ErrEndUnconfirmed
	default:
		return code
	}
}
