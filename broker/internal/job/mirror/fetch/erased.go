package fetch

import (
	"math"

	"github.com/teralog/teralog/wire"
)

// withoutErased returns fetched batches without the records that this cluster has erased. The source
// may still have those: it may be slower, or have been promoted before it learned of the erasure.
func (r *Fetcher) withoutErased(id wire.PartitionID, data []byte) ([]byte, error) {
	records := r.Erased.Within(id, wire.Batch(data).BaseOffset(), math.MaxInt64)
	if len(records) == 0 {
		return data, nil
	}
	thinned := make([]byte, 0, len(data))
	for b, err := range wire.Batches(data) {
		removed := 0
		if err == nil && len(records.Within(b.BaseOffset(), b.NextOffset())) > 0 {
			if err = b.Verify(); err == nil {
				thinned, removed, err = b.AppendErased(thinned, records)
			}
		}
		if err != nil {
			return nil, err
		}
		if removed == 0 {
			thinned = append(thinned, b...)
		}
	}
	return thinned, nil
}
