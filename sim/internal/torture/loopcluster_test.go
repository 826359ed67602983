//go:build linux

package torture

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A loopCluster is a cluster of broker processes, each on a loopDisk, and a client that outlasts them.
type loopCluster struct {
	*client.Client
	t     *testing.T
	ctx   context.Context
	nodes []*node
	disks []*loopDisk
	flags []string // of the next starts
}

func newLoopCluster(t *testing.T, fs fileSystem, size int, flags ...string) *loopCluster {
	return foundLoopCluster(t, fs, size, "", flags...)
}

// foundLoopCluster starts the brokers with a program, or with this one if that is empty.
func foundLoopCluster(t *testing.T, fs fileSystem, size int, program string, flags ...string) *loopCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 2*clientTimeout)
	t.Cleanup(cancel)
	nodes, err := newNodes(t.TempDir(), size, 0)
	noError(t, err)
	c := &loopCluster{t: t, ctx: ctx, nodes: nodes, flags: flags}
	for _, n := range nodes {
		n.program = program
		c.disks = append(c.disks, newLoopDisk(t, fs, t.TempDir(), 4<<30))
	}
	t.Cleanup(c.kill)
	c.start()
	c.Client, err = dial(addrs(nodes)...)
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// start gives each broker new mounts, as the systemd unit does.
func (c *loopCluster) start() {
	for i, n := range c.nodes {
		args := []string{"--mount", cmp.Or(n.program, os.Args[0]), "sim", "broker", "-node", fmt.Sprint(n.id), "-listen", n.addr,
			"-data-dir", filepath.Join(c.disks[i].point, "data"), "-reserve", fmt.Sprint(1 << 20)}
		var err error
		n.p, err = spawnAs(n.log(), "unshare", slices.Concat(args, n.args, c.flags)...)
		noError(c.t, err)
	}
	for _, n := range c.nodes {
		noError(c.t, n.p.serving(c.ctx))
	}
}

func (c *loopCluster) kill() {
	for _, n := range c.nodes {
		if n.p != nil {
			n.p.Kill() // it may have exited because of its disk
		}
	}
}

// loseCaches shuts the file systems down under the brokers, ends the brokers and mounts the disks again.
func (c *loopCluster) loseCaches() {
	for _, d := range c.disks {
		d.shutDown(c.t)
	}
	c.kill()
	for _, d := range c.disks {
		d.remount(c.t)
	}
}

func (c *loopCluster) create(topic string, partitions int32, settings ...wire.Setting) {
	c.t.Helper()
	_, err := c.CreateTopic(c.ctx, client.TopicSpec{Name: topic, Partitions: partitions, Settings: settings})
	noError(c.t, err)
}

// produce writes a value to each of the first partitions of a topic.
func (c *loopCluster) produce(topic string, partitions int32, value string) {
	c.t.Helper()
	p, err := c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	noError(c.t, err)
	defer p.Close()
	outcomes := make(chan error, partitions)
	for n := range partitions {
		r := client.Record{Topic: topic, Partition: n, Pinned: true, Value: []byte(value)}
		noError(c.t, p.ProduceAsync(c.ctx, r, func(_ client.Ack, err error) { outcomes <- err }))
	}
	for range partitions {
		noError(c.t, <-outcomes)
	}
}

// read returns the committed values of the first partitions of a topic.
func (c *loopCluster) read(topic string, partitions int32) (values []string) {
	c.t.Helper()
	x, err := c.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	noError(c.t, err)
	defer x.Close()
	for n := range partitions {
		noError(c.t, x.Assign(c.ctx, topic, n, client.Range{From: client.Start(), To: client.End()}))
	}
	for {
		messages, err := x.Poll(c.ctx)
		if err == client.ErrEnd {
			return values
		}
		noError(c.t, err)
		for _, m := range messages {
			values = append(values, string(m.Value))
		}
	}
}

// txnProducer returns once the markers of the previous one are written.
func (c *loopCluster) txnProducer() *client.TxnProducer {
	c.t.Helper()
	tx, err := c.NewTxnProducer(c.ctx, "payments", client.TxnOptions{Timeout: 10 * time.Minute})
	noError(c.t, err)
	c.t.Cleanup(func() { tx.Close() })
	return tx
}

// logged returns how often the log of each broker has a text.
func (c *loopCluster) logged(text string) (counts []int) {
	for _, n := range c.nodes {
		log, err := os.ReadFile(n.log())
		noError(c.t, err)
		counts = append(counts, strings.Count(string(log), text))
	}
	return counts
}
