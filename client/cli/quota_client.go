package cli

import (
	"cmp"
	"context"
	"io"
	"strconv"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

func quotaSetClient(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog quota set-client [--user NAME] [--client NAME] LIMIT... [flags]

Limits the clients with a user, a name (Kafka's client.id), or both. '*' gives
each its own allowance. The most specific quota applies; none removes a limit.

  teralog quota set-client --client backfill --fetch-bytes 20MiB
  teralog quota set-client --user '*' --produce-bytes 50MiB
`, out)
	user := f.String("user", "", "the user, or *")
	name := f.String("client", "", "the client's name, or *")
	var produce, fetch int64
	f.limitFlag(&produce, "produce-bytes", "bytes produced per second, on each broker", units.ParseSize)
	f.limitFlag(&fetch, "fetch-bytes", "bytes fetched per second, on each broker", units.ParseSize)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		var quotas []wire.ClientQuota
		add := func(limit string, value int64) {
			if value != wire.KeepQuota {
				quotas = append(quotas, wire.ClientQuota{User: principalName(*user), Client: *name, Limit: limit, Value: float64(value)})
			}
		}
		add(wire.ProduceRate, produce)
		add(wire.FetchRate, fetch)
		if *user+*name == "" || len(quotas) == 0 {
			return usageError("give --user or --client, and --produce-bytes or --fetch-bytes")
		}
		if err := c.Operator().SetClientQuotas(ctx, quotas...); err != nil {
			return err
		}
		return f.report(map[string]any{"user": quotas[0].User, "client": *name, "result": "set"}, "set the client quota")
	})
}

func quotaClients(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog quota clients [flags]\n\nLists the quotas from set-client and from Kafka's tools.\n\n  teralog quota clients -o json\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		quotas, err := c.Operator().ListClientQuotas(ctx)
		if err != nil {
			return err
		}
		rows, t := []any{}, newTable("USER", "CLIENT", "LIMIT", "VALUE")
		for _, q := range quotas {
			rows = append(rows, map[string]any{"user": q.User, "client": q.Client, "limit": q.Limit, "value": q.Value})
			value := strconv.FormatFloat(q.Value, 'f', -1, 64)
			if q.Limit != wire.ProduceRate && q.Limit != wire.FetchRate {
				value += " (no effect)"
			}
			t.row(printable(cmp.Or(q.User, "-")), printable(cmp.Or(q.Client, "-")), q.Limit, value)
		}
		return f.print(rows, t)
	})
}
