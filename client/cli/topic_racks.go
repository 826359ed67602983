package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
)

const (
	maxRackWarnings  = 5
	rackCheckTimeout = 3 * time.Second
)

// warnOfSoleReplicas follows a change of a topic, or with "" of any, and says whose writes one broker
// would stop. The change has succeeded, so a check that fails or is denied is left to cluster health.
func warnOfSoleReplicas(ctx context.Context, c *client.Client, notes io.Writer, topic string) {
	ctx, cancel := context.WithTimeout(ctx, rackCheckTimeout)
	defer cancel()
	warnings, _ := c.Operator().RackWarnings(ctx, topic)
	for _, f := range warnings[:min(len(warnings), maxRackWarnings)] {
		fmt.Fprintf(notes, "warning: %s: `%s`\n", f.Cause, f.Command)
	}
	if more := len(warnings) - maxRackWarnings; more > 0 {
		fmt.Fprintf(notes, "warning: the same holds for %d more of the topics\n", more)
	}
}
