package delaysearch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

const matchesPerResponse = 1000

// ErrOldCoordinator says that a response is not to a search for whole records, although the request was.
var ErrOldCoordinator = wire.Errorf(wire.CodeUnsupportedVersion, "a coordinator is too old to search the content of delayed records; upgrade all brokers")

// Shard returns the Earliest of what Each finds.
func Shard(req wire.ListDelaysRequest, limit int, ask func(req, resp wire.Message) error) (found []wire.DelayMatch, _ error) {
	err := Each(req, ask, func(matches []wire.DelayMatch) error {
		found = Earliest(append(matches, found...), limit) // the newer match knows whether it is still staged
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// Each follows the Search of req to its end, and passes the matches of each response to take, in the order
// of the shard's log. ask sends a request to the shard. Damage is an error, since it may hide a match.
func Each(req wire.ListDelaysRequest, ask func(req, resp wire.Message) error, take func([]wire.DelayMatch) error) error {
	req.Limit = matchesPerResponse
	for {
		var resp wire.ListDelaysResponse
		switch err := ask(&req, &resp); {
		case err != nil:
			return err
		case req.Whole && !resp.Whole:
			return ErrOldCoordinator
		case resp.Unreadable > 0:
			return fmt.Errorf("%w: %d delayed records are unreadable", wire.ErrCorrupt, resp.Unreadable)
		}
		if err := take(resp.Matches); err != nil || resp.Next >= resp.End {
			return err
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
