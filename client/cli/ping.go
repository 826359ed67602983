package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

type pingResult struct {
	Address string       `json:"address"`
	OK      bool         `json:"ok"`
	Node    *wire.NodeID `json:"node"`
	Millis  float64      `json:"round_trip_ms,omitempty"`
	Error   string       `json:"error,omitempty"`

	err        error
	advertised []wire.NodeAddr
}

// Ping is the command `teralog ping`.
func Ping(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog ping [flags]

Sends a request to each bootstrap server and to each address that the brokers
advertise. Exits with 0 if all respond, 8 if some do, and 6 if none does.
`, out)
	return f.runLocal(ctx, args, 0, 0, func([]string) error {
		o, err := f.clientOptions()
		if err != nil {
			return err
		}
		results := pingAll(ctx, o, o.Servers)
		var others []string
		for _, r := range results {
			for _, n := range r.advertised {
				if !slices.Contains(o.Servers, n.Addr) && !slices.Contains(others, n.Addr) {
					others = append(others, n.Addr)
				}
			}
		}
		results = append(results, pingAll(ctx, o, others)...)
		text, failed := newTable("ADDRESS", "NODE", "ROUND TRIP", "STATE"), 0
		for _, r := range results {
			if r.OK {
				text.row(r.Address, *r.Node, fmt.Sprintf("%.2f ms", r.Millis), "ok")
			} else {
				text.row(r.Address, "-", "-", r.Error)
				failed++
			}
		}
		switch err := cmp.Or(ctx.Err(), f.print(results, text)); {
		case err != nil || failed == 0:
			return err
		case failed == len(results):
			return f.advise(results[0].err)
		}
		return &exitError{Code: exitPartly, Err: fmt.Errorf("%d of %d addresses did not respond", failed, len(results))}
	})
}

func pingAll(ctx context.Context, o client.Options, addrs []string) []pingResult {
	results := make([]pingResult, len(addrs))
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() {
			r := &results[i]
			r.Address = addr
			if r.err = r.measure(ctx, o); r.err != nil {
				r.Error = r.err.Error()
			}
		})
	}
	all.Wait()
	return results
}

func (r *pingResult) measure(ctx context.Context, o client.Options) error {
	c, err := dial(ctx, o, r.Address)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var resp wire.MetadataResponse
	start := time.Now()
	if err := c.Do(ctx, &wire.MetadataRequest{}, &resp); err != nil {
		return err
	}
	r.Millis = float64(time.Since(start).Microseconds()) / 1000
	r.OK, r.Node, r.advertised = true, new(c.Hello().Node), resp.Nodes
	return nil
}
