package wire

import "errors"

// ErrEndUnconfirmed says that a later leader could still commit records of earlier epochs after a log's end.
var ErrEndUnconfirmed = errors.New("a replica that is out of sync may have more of its older records")

// EndProbe returns a fetch position that asks the leader of an epoch whether earlier epochs are complete
// at end, a log end that it has reported. The position claims that one of their records follows,
// which a leader denies only once enough replicas match its log.
func EndProbe(id PartitionID, epoch Epoch, end Offset) []FetchPartition {
	return []FetchPartition{{Topic: id.Topic, Partition: id.Partition, Epoch: epoch, LastEpoch: epoch - 1, Offset: end + 1, MaxBytes: 1}}
}

// CheckEndProbe returns nil if the results of an EndProbe confirm the end.
func CheckEndProbe(results []FetchResult) error {
	if len(results) != 1 {
		return ErrCorrupt
	}
	switch code := results[0].Code; code {
	case CodeTruncated, CodeOutOfRange, CodeOK: // the last two if there is no earlier epoch
		return nil
	case CodeOffsetNotAvailable:
		return ErrEndUnconfirmed
	default:
		return code
	}
}
