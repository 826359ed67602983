package wire

import (
	"cmp"
	"fmt"
	"slices"
)

// A CatchUpState says how a group's lag develops.
type CatchUpState uint8

// The states of a CatchUp.
const (
	CatchUpUnknown    CatchUpState = 0 // too few commits were seen, or the partition is unavailable
	CatchUpDone       CatchUpState = 1 // there is no lag
	CatchUpKeepingUp  CatchUpState = 2 // only recent records wait for the next commit
	CatchUpGaining    CatchUpState = 3 // the lag shrinks
	CatchUpNotGaining CatchUpState = 4 // records arrive about as fast as they are committed, or faster
	CatchUpStalled    CatchUpState = 5 // a commit is overdue
	CatchUpNoMembers  CatchUpState = 6
)

// String returns the name that the state has in JSON output.
func (s CatchUpState) String() string {
	if s > CatchUpNoMembers {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"unknown", "caught_up", "keeping_up", "catching_up", "not_catching_up", "stalled", "no_members"}[s]
}

// A CatchUp estimates when a lag will be gone, if the recent rates of commits and appends last.
type CatchUp struct {
	State  CatchUpState
	Millis int64 // from now; 0 unless State is CatchUpGaining
}

// catchUpOrder goes from best to worst. An unknown partition may be slower than any estimate.
var catchUpOrder = []CatchUpState{
	CatchUpDone, CatchUpKeepingUp, CatchUpGaining, CatchUpUnknown, CatchUpNotGaining, CatchUpStalled, CatchUpNoMembers,
}

// Slowest returns the partition that will catch up last. Its CatchUp is that of the whole group.
// Without partitions, it is the zero value.
func (d *GroupDescription) Slowest() GroupPartition {
	if len(d.Partitions) == 0 {
		return GroupPartition{}
	}
	return slices.MaxFunc(d.Partitions, func(a, b GroupPartition) int {
		return cmp.Or(
			slices.Index(catchUpOrder, a.CatchUp.State)-slices.Index(catchUpOrder, b.CatchUp.State),
			cmp.Compare(a.CatchUp.Millis, b.CatchUp.Millis),
			cmp.Compare(a.Records, b.Records))
	})
}
