package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/longlink"
)

// A relay carries the connections that one broker opens to another.
type relay struct {
	from, to int
	link     *longlink.Link
}

// RelayPeers restarts the brokers so that they reach each other through this
// process, which lets Isolate work without privileges.
func (c *Cluster) RelayPeers(ctx context.Context) error {
	if len(c.nodes) < 2 || len(c.relays) > 0 {
		return errors.New("relays need several brokers that are connected directly")
	}
	if err := c.each(c.Stop); err != nil {
		return err
	}
	for from, n := range c.nodes {
		list := &n.flags[slices.Index(n.flags, "--peers")+1]
		peers := strings.Split(*list, ",")
		for to, peer := range peers {
			if to == from {
				continue
			}
			link, err := longlink.Listen()
			if err != nil {
				return err
			}
			c.relays = append(c.relays, &relay{from: from + 1, to: to + 1, link: link})
			id, addr, _ := strings.Cut(peer, "@")
			link.Forward(addr)
			peers[to] = fmt.Sprintf("%s@%s", id, link.Addr())
		}
		*list = strings.Join(peers, ",")
	}
	if err := c.startAll(ctx); err != nil {
		return err
	}
	return c.AwaitHealthy(ctx)
}

// SetRoundTrip delays the traffic between brokers. It needs RelayPeers.
func (c *Cluster) SetRoundTrip(d time.Duration) {
	for _, r := range c.relays {
		r.link.SetRoundTrip(d)
	}
}

// Isolate cuts a node off from its peers, but not from clients. It needs RelayPeers.
func (c *Cluster) Isolate(id int) {
	for _, r := range c.relays {
		r.link.SetCut(r.from == id || r.to == id)
	}
}

// Reconnect undoes Isolate.
func (c *Cluster) Reconnect() { c.Isolate(0) }

// closeRelays stops accepting. Connections end with their brokers.
func (c *Cluster) closeRelays() {
	c.Reconnect()
	for _, r := range c.relays {
		r.link.Close()
	}
}
