package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

type catchUpJSON struct {
	State   string  `json:"state"`
	Seconds float64 `json:"seconds,omitzero"`
	Slowest string  `json:"slowest,omitzero"` // the partition that decides for the group
}

func newCatchUpJSON(c wire.CatchUp) catchUpJSON {
	return catchUpJSON{State: c.State.String(), Seconds: float64(c.Millis) / 1000}
}

// addCatchUp adds the group's estimate, unless it has no lag.
func (g *groupJSON) addCatchUp(p wire.GroupPartition) *table {
	t := newTable("CATCH-UP", "SLOWEST")
	g.CatchUp = newCatchUpJSON(p.CatchUp)
	if p.Topic != "" && p.CatchUp.State != wire.CatchUpDone {
		g.CatchUp.Slowest = fmt.Sprint(p.Topic, "/", p.ID.Partition)
		t.row(formatCatchUp(p), g.CatchUp.Slowest)
	}
	return t
}

func formatCatchUp(p wire.GroupPartition) string {
	left := time.Duration(p.CatchUp.Millis) * time.Millisecond
	switch state := p.CatchUp.State; {
	case p.Code != wire.CodeOK:
		return "unknown: a partition is unavailable"
	case state == wire.CatchUpUnknown:
		return "unknown: not measured yet"
	case state == wire.CatchUpStalled:
		return "stalled: no recent commit"
	case state != wire.CatchUpGaining:
		return strings.ReplaceAll(state.String(), "_", " ")
	case left >= 5*time.Minute:
		return "in about " + strings.TrimSuffix(left.Round(time.Minute).String(), "0s")
	}
	return "in about " + left.Round(time.Second).String()
}
