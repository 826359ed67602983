package cli

import (
	"context"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func clusterLogins(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster logins [on|off] [flags]

Once every broker requires logins, the cluster refuses a broker without auth.
With off, a superuser lets the brokers restart without it; on undoes that.

  teralog cluster logins
  teralog cluster logins off --yes
`, out)
	yes := f.Bool("yes", false, "do not ask for confirmation")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) (err error) {
		var logins client.Logins
		switch {
		case len(args) == 0:
			logins, err = c.Operator().Logins(ctx)
		case args[0] == "on":
			logins, err = c.Operator().RequireLogins(ctx, true)
		case args[0] != "off":
			err = usageError("%.40q: expected on or off", args[0])
		case !*yes && !isTerminal(in):
			err = usageError("this would let brokers start without logins; confirm with --yes")
		default:
			if err = confirm(ctx, in, notes, *yes, "let brokers start without logins", "yes"); err == nil {
				logins, err = c.Operator().RequireLogins(ctx, false)
			}
		}
		if err != nil {
			return err
		}
		result := map[string]any{"required": logins.Required, "open_nodes": append([]wire.NodeID{}, logins.Open...)}
		switch {
		case logins.Required:
			return f.report(result, "logins are required: a broker without auth does not start")
		case len(logins.Open) == 0:
			return f.report(result, "logins are off for the cluster: each broker requires them until it restarts with auth = none")
		}
		return f.report(result, "logins are off for the cluster; brokers without them: %s", formatNodes(logins.Open...))
	})
}
