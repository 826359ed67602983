package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const maxTrafficRows = 5000

func (f *flags) trafficFlags(limit int) *client.TrafficOptions {
	o := &client.TrafficOptions{SortBy: "bytes"}
	f.DurationVar(&o.Window, "interval", time.Second, "time over which rates are measured, 100ms to 10s")
	f.IntVar(&o.Limit, "limit", limit, "rows of each table")
	f.Var(flagset.OneOf(&o.SortBy, "bytes", "in", "out", "count"), "sort", "order of the rows: bytes, in, out, or count for records and requests")
	f.StringVar(&o.Match, "match", "", "only rows with this text in a name or an address")
	return o
}

// Top is the command `teralog top`.
func Top(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog top [flags]

Shows the busiest topics, partitions and clients of the whole cluster, and what its
tenants store. At a terminal it refreshes until Ctrl-C. Elsewhere, and with -o json,
it prints one measurement unless -n asks for more; each is one line of JSON.

  teralog top
  teralog top --sort out --match orders
  teralog top -o json -n 60
`, out)
	o := f.trafficFlags(8)
	rounds := f.Uint("n", 0, "number of measurements; 0: until interrupted")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		live := isTerminal(out) && !f.json() && *rounds != 1
		if !live && !f.IsSet("n") {
			*rounds = 1
		}
		for n := uint(0); n < *rounds || *rounds == 0; n++ {
			a, err := c.Operator().Traffic(ctx, *o)
			switch {
			case ctx.Err() != nil && *rounds == 0:
				return nil // an interrupt is the normal end
			case err == nil && f.json():
				err = json.NewEncoder(out).Encode(struct {
					Time int64 `json:"time_ms"`
					client.Traffic
				}{time.Now().UnixMilli(), a})
			case err == nil:
				_, err = out.Write(topScreen(a, live))
			}
			if err != nil {
				return err
			}
			warnMissing(notes, a.Missing)
		}
		return nil
	})
}

// topScreen builds the whole text first, so that a terminal does not flicker.
func topScreen(a client.Traffic, replace bool) []byte {
	var b bytes.Buffer
	if replace {
		b.WriteString("\x1b[H\x1b[J")
	}
	fmt.Fprintf(&b, "in %s/s, out %s/s, %s records/s, %s requests/s, %d connections\n",
		byteRate(a.Total.BytesIn), byteRate(a.Total.BytesOut), countRate(a.Total.Records), countRate(a.Total.Requests), a.Connections)
	topics, partitions := newTable("TOPIC", "IN/S", "OUT/S", "RECORDS/S"), newTable("PARTITION", "LEADER", "IN/S", "OUT/S", "RECORDS/S")
	for _, t := range a.Topics {
		topics.row(t.Topic, byteRate(t.BytesIn), byteRate(t.BytesOut), countRate(t.Records))
	}
	for _, p := range a.Partitions {
		partitions.row(fmt.Sprint(p.Topic, "/", p.Partition), formatNodes(p.Node), byteRate(p.BytesIn), byteRate(p.BytesOut), countRate(p.Records))
	}
	clients := newTable("CLIENT", "USER", "ADDRESS", "IN/S", "OUT/S", "REQUESTS/S")
	for _, c := range a.Clients {
		clients.row(cmp.Or(c.Client, "-"), cmp.Or(c.User, "-"), c.Address, byteRate(c.BytesIn), byteRate(c.BytesOut), countRate(c.Requests))
	}
	tenants := newTable("TENANT", "STORED", "QUOTA", "USED")
	for _, t := range a.Tenants {
		if t.LimitBytes == 0 {
			tenants.row(t.Tenant, roughSize(t.StoredBytes), "-", "-")
		} else {
			tenants.row(t.Tenant, roughSize(t.StoredBytes), units.FormatSize(t.LimitBytes), fmt.Sprint(100*t.StoredBytes/t.LimitBytes, "%"))
		}
	}
	for _, t := range []*table{topics, partitions, clients, tenants} {
		b.WriteByte('\n')
		t.write(&b) // a buffer does not fail
	}
	return b.Bytes()
}

func byteRate(rate float64) string { return roughSize(int64(rate)) }

func countRate(rate float64) string {
	if rate > 0 && rate < 10 {
		return fmt.Sprintf("%.1f", rate)
	}
	return fmt.Sprintf("%.0f", rate)
}

func warnMissing(notes io.Writer, nodes []wire.NodeID) {
	if len(nodes) > 0 {
		fmt.Fprintf(notes, "warning: nothing from node %s, which may be down\n", formatNodes(nodes...))
	}
}

// Client is the command `teralog client`.
func Client(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "client", []subcommand{{"ls|list", "list the connected clients of both protocols", clientLs}}, args, in, out, notes)
}

func clientLs(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog client ls [flags]

Lists the clients of all brokers, the busiest first. Clients report their own name
and software.

  teralog client ls
  teralog client ls --match 10.0.3.7 --connections
`, out)
	o := f.trafficFlags(maxTrafficRows)
	f.BoolVar(&o.PerConnection, "connections", false, "one row for each connection, with its port")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		a, err := c.Operator().Traffic(ctx, *o)
		if err != nil {
			return err
		}
		if warnMissing(notes, a.Missing); len(a.Clients) == maxTrafficRows {
			fmt.Fprintf(notes, "warning: the list ends at %d rows; narrow it with --match\n", maxTrafficRows)
		}
		t := newTable("CLIENT", "USER", "ADDRESS", "PROTOCOL", "SOFTWARE", "NODES", "CONNECTIONS", "IN/S", "OUT/S", "REQUESTS/S")
		for _, c := range a.Clients {
			if c.TLS {
				c.Protocol += "+tls"
			}
			t.row(cmp.Or(c.Client, "-"), cmp.Or(c.User, "-"), c.Address, c.Protocol, cmp.Or(c.Software, "-"), formatNodes(c.Nodes...), c.Connections,
				byteRate(c.BytesIn), byteRate(c.BytesOut), countRate(c.Requests))
		}
		return f.print(a.Clients, t)
	})
}
