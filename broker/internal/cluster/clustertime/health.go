package clustertime

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
)

// Offset returns how far the system clock is ahead of the cluster time. unfollowed is
// how far it is ahead of the machine's time, which follows a short step back gradually.
func (c *Clock) Offset(unfollowed time.Duration) time.Duration {
	c.Now() // notices a step
	return unfollowed - time.Duration(c.current.Load().correction)*time.Millisecond
}

// Probe reports this machine's clock if it is an outlier. See Offset for unfollowed.
func (c *Clock) Probe(r *health.Report, unfollowed time.Duration) {
	offset := c.Offset(unfollowed)
	if offset.Abs().Milliseconds() <= toleranceMillis {
		return
	}
	c.mu.Lock()
	peers, t := c.agreement.peers, c.agreement.tally(c.machine())
	c.mu.Unlock()

	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	cause := fmt.Sprintf("the system clock of node %d is %v %s", r.Node, offset.Abs().Round(time.Second), direction)
	const command = "teralog node ls"
	switch {
	case peers == 0:
		r.Warning("clock_offset", cause+" the broker's time, which follows it within ten minutes", command)
	case distance(t.median(), c.Now().Wall) > minGapMillis && len(t.machines) > 2:
		r.Problem("clock_offset", cause+" the cluster time, which follows most clocks within ten minutes; check all of them", command)
	case t.split():
		r.Problem("clock_offset", cause+" the cluster time, and no majority of the clocks agrees; check all of them", command)
	default:
		r.Problem("clock_offset", cause+" the cluster time, which the broker uses instead; correct that clock", command)
	}
}
