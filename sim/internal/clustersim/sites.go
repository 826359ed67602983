package clustersim

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// newSite returns a second cluster of three brokers in c's world. Both use the same
// addresses: a broker reaches its own cluster at peer ports and the other one at
// client ports.
func (c *cluster) newSite() *cluster {
	other := newCluster(c.Seed, nil)
	other.World, other.voters, c.sites = c.World, 3, append(c.sites, other)
	other.configure = append(other.configure, func(config *broker.Config, env *broker.Env) {
		env.Log = c.Logger("other site's " + config.Listen + " ")
	})
	buffers := mem.NewPool("sites")
	c.routeTo(other, buffers)
	other.routeTo(c, buffers)
	for range other.voters {
		other.addNode()
	}
	return other
}

// otherSite returns the spec of a mirror that copies from the other cluster, also as a failback.
func otherSite(topics, groups []string) wire.MirrorSpec {
	source := []string{address(1, clientPort), address(2, clientPort), address(3, clientPort)}
	return wire.MirrorSpec{Name: mirroredTopic, Source: source, Topics: topics, Groups: groups, Replication: 3, Failback: true}
}

func (c *cluster) routeTo(other *cluster, buffers *mem.Pool) {
	c.configure = append(c.configure, func(config *broker.Config, env *broker.Env) {
		p, local := c.node(config.Node).process, env.Connect
		env.Dial = kafkaHost{p, other}
		env.Connect = func(addr string, done func(broker.PeerConn, error)) {
			if !strings.HasSuffix(addr, strconv.Itoa(clientPort)) {
				local(addr, done)
				return
			}
			k := &siteConn{near: c.net.newConn(p, dial{from: p.id, to: clientHost}), client: other.newClient(), to: wire.NodeID(addr[1] - '0'), buffers: buffers}
			k.client.timeout = max(k.client.timeout, other.siteTimeout)
			if k.far = k.client.connect(k.to); k.far == nil {
				k.deliver(func() { done(nil, errRefused) })
			} else {
				k.deliver(func() { done(k, nil) })
			}
		}
	})
}

// A siteConn is a broker's connection to the other cluster, where it is a client.
// It suffers the faults of both networks.
type siteConn struct {
	near, far *conn
	client    *client
	to        wire.NodeID
	buffers   *mem.Pool
}

const siteLatency = 10 * time.Millisecond

func (k *siteConn) deliver(f func()) { k.near.down.send(siteLatency, func() { k.near.asOwner(f) }) }

func (k *siteConn) Hello() wire.HelloResponse { return k.far.hello }

func (k *siteConn) Close() { k.near.up.send(siteLatency, k.far.Close) }

func (k *siteConn) GoBuf(req, resp wire.Message, done func(*mem.Buf, error)) {
	if p := k.near.owner; p.dead || p.diskStopped() {
		return
	}
	finish := func(err error) {
		if slices.Contains(k.client.c.severed, k.to) {
			err = wire.ErrConnLost
		}
		k.deliver(func() {
			if err != nil {
				done(nil, err)
			} else {
				done(k.buffers.Get(1), nil) // a client's response has memory of its own
			}
		})
	}
	k.near.up.send(siteLatency, func() {
		switch denies := k.client.c.deniesMirror; {
		case k.far.closed:
			finish(wire.ErrConnLost)
		case denies != nil && denies(req):
			finish(wire.CodeDenied)
		default:
			k.client.call(k.to, req, resp, finish)
		}
	})
}
