package delaysearch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

const matchesPerResponse = 1000

// Shard follows the Search of req to its end, since matches come in the order of the shard's log, and
// returns the Earliest. ask sends a request to the shard. Damage is an error, since it may hide a match.
func Shard(req wire.ListDelaysRequest, limit int, ask func(req, resp wire.Message) error) (found []wire.DelayMatch, _ error) {
	req.Limit = matchesPerResponse
	for {
		var resp wire.ListDelaysResponse
		switch err := ask(&req, &resp); {
		case err != nil:
			return nil, err
		case resp.Unreadable > 0:
			return nil, fmt.Errorf("%w: %d delayed records are unreadable", wire.ErrCorrupt, resp.Unreadable)
		}
		found = Earliest(append(resp.Matches, found...), limit) // the newer match knows whether it is still staged
		if resp.Next >= resp.End {
			return found, nil
		}
		req.From = resp.Next
	}
}

// Earliest sorts matches of one topic by due time, keeps the first of each record, and returns up to limit.
func Earliest(matches []wire.DelayMatch, limit int) []wire.DelayMatch {
	slices.SortStableFunc(matches, func(a, b wire.DelayMatch) int {
		x, y := a.ID, b.ID
		return cmp.Or(cmp.Compare(x.Due, y.Due), cmp.Compare(x.Target.Partition, y.Target.Partition), cmp.Compare(x.Serial, y.Serial))
	})
	matches = slices.CompactFunc(matches, func(a, b wire.DelayMatch) bool { return a.ID == b.ID })
	return matches[:min(len(matches), limit)]
}
