package dataplane

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/health"
)

// budgetWarnPercent is the use of a shared budget from which health warns.
const budgetWarnPercent = 80

// Health warns of budgets that all clients share and that are nearly used up.
func (d *Plane) Health(r *health.Report) {
	check := func(what string, used, limit int64) {
		if percent := 100 * used / max(limit, 1); percent >= budgetWarnPercent {
			r.Warning("budget_low", fmt.Sprintf("%s take %d %% of their limit", what, percent), "teralog events")
		}
	}
	check("requests in flight", d.Memory.Used(), d.Memory.Max())
	check("responses that clients have yet to read", d.Responses.Used(), d.Responses.Max())
	d.Dedup.Health(r)
	check("waiting fetches", int64(d.Delayed()), int64(d.MaxDelayed))
	check("partitions in fetch sessions", d.watches.Used(), d.watches.Max())
}
