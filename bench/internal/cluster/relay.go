package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A relay carries the connections that one broker opens to another.
type relay struct {
	from, to int
	listener net.Listener
	cut      atomic.Bool
}

// forward connects callers to addr until the listener is closed.
func (r *relay) forward(addr string) {
	for {
		near, err := r.listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", addr)
		if err != nil {
			near.Close()
			continue
		}
		go r.carry(near, far)
		go r.carry(far, near)
	}
}

// carry copies one direction. While the relay is cut it holds back bytes and the end of the
// stream, so that both sides see silence and no error, as when packets are dropped.
func (r *relay) carry(from, to net.Conn) {
	defer to.Close()
	for buf := make([]byte, 256<<10); ; {
		n, err := from.Read(buf)
		for r.cut.Load() {
			time.Sleep(20 * time.Millisecond)
		}
		if err == nil {
			_, err = to.Write(buf[:n])
		}
		if err != nil {
			return
		}
	}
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
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			r := &relay{from: from + 1, to: to + 1, listener: listener}
			c.relays = append(c.relays, r)
			id, addr, _ := strings.Cut(peer, "@")
			go r.forward(addr)
			peers[to] = fmt.Sprintf("%s@%s", id, listener.Addr())
		}
		*list = strings.Join(peers, ",")
	}
	if err := c.startAll(ctx); err != nil {
		return err
	}
	return c.AwaitHealthy(ctx)
}

// Isolate cuts a node off from its peers, but not from clients. It needs RelayPeers.
func (c *Cluster) Isolate(id int) {
	for _, r := range c.relays {
		r.cut.Store(r.from == id || r.to == id)
	}
}

// Reconnect undoes Isolate.
func (c *Cluster) Reconnect() { c.Isolate(0) }

// closeRelays stops accepting. Connections end with their brokers.
func (c *Cluster) closeRelays() {
	c.Reconnect()
	for _, r := range c.relays {
		r.listener.Close()
	}
}
