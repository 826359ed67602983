package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// Quota is the command `teralog quota`.
func Quota(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "quota", []subcommand{
		{"set", "limit a tenant, a user or a topic", quotaSet},
		{"ls|list", "list the quotas", quotaLs},
		{"set-client", "limit what clients produce or fetch, by user and name", quotaSetClient},
		{"clients", "list the client quotas", quotaClients},
	}, args, in, out, notes)
}

// limitFlag defines a flag for one limit of a quota.
func (f *flags) limitFlag(limit *int64, name, doc string, parse func(string) (int64, error)) {
	*limit = wire.KeepQuota
	f.Func(name, doc, func(s string) (err error) {
		if slices.Contains([]string{"none", "off", "unlimited", "-1"}, strings.ToLower(s)) {
			s = "0"
		}
		*limit, err = parse(strings.TrimSuffix(s, "/s"))
		return err
	})
}

func parseLimit(s string) (int64, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, 63)
	if err != nil {
		return 0, errors.New("expected a whole number or none")
	}
	return int64(n), nil
}

func quotaSet(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog quota set --tenant|--user|--topic NAME LIMIT... [flags]

Takes effect at once. Limits that are not given stay; 0 or none removes one.

  teralog quota set --tenant analytics --bytes 50MiB --connections 100
  teralog quota set --user etl --partitions 200 --requests none
  teralog quota set --tenant analytics --stored-bytes 2TiB
`, out)
	var q wire.Quota
	for _, scope := range []wire.QuotaScope{wire.QuotaTenant, wire.QuotaUser, wire.QuotaTopic} {
		f.Func(string(scope), "the "+string(scope)+" to limit", func(name string) error {
			if q.Scope != "" {
				return errors.New("give only one of --tenant, --user and --topic")
			}
			q.Scope, q.Name = scope, principalName(name)
			return nil
		})
	}
	f.Alias("user", "principal")
	f.limitFlag(&q.Bytes, "bytes", "bytes produced and fetched per second, on each broker", units.ParseSize)
	f.limitFlag(&q.Requests, "requests", "requests per second, on each broker", parseLimit)
	f.limitFlag(&q.Connections, "connections", "connections to each broker", parseLimit)
	f.limitFlag(&q.Partitions, "partitions", "partitions in the cluster", parseLimit)
	f.limitFlag(&q.StoredBytes, "stored-bytes", "bytes on all disks, in the topics that a tenant's users own", units.ParseSize)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if q.Scope == "" || max(q.Bytes, q.Requests, q.Connections, q.Partitions, q.StoredBytes) == wire.KeepQuota {
			return usageError("give one of --tenant, --user and --topic, and at least one of --bytes, --requests, --connections, --partitions and --stored-bytes")
		}
		if q.StoredBytes == 0 {
			q.StoredBytes = wire.RemoveQuota
		}
		if err := c.SetQuota(ctx, q); err != nil {
			return err
		}
		return f.report(map[string]any{"scope": q.Scope, "name": q.Name, "result": "set"}, "set the quota of %s %s", q.Scope, q.Name)
	})
}

func quotaLs(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog quota ls [flags]\n\nClient quotas, and limits from broker and topic settings, are not listed.\n\n  teralog quota ls -o json\n", out)
	return runOn(ctx, f, args, (*client.Client).ListQuotas, func(_ *client.Client, quotas []wire.Quota) error {
		rows, t := []any{}, newTable("SCOPE", "NAME", "BYTES/S", "REQUESTS/S", "CONNECTIONS", "PARTITIONS", "STORED-BYTES")
		for _, q := range quotas {
			rows = append(rows, map[string]any{"scope": q.Scope, "name": q.Name, "bytes": q.Bytes, "requests": q.Requests, "connections": q.Connections, "partitions": q.Partitions,
				"stored_bytes": q.StoredBytes})
			cells := []any{units.FormatSize(q.Bytes), q.Requests, q.Connections, q.Partitions, units.FormatSize(q.StoredBytes)}
			for i, limit := range []int64{q.Bytes, q.Requests, q.Connections, q.Partitions, q.StoredBytes} {
				if limit == 0 {
					cells[i] = "-"
				}
			}
			t.row(append([]any{q.Scope, q.Name}, cells...)...)
		}
		return f.print(rows, t)
	})
}
