package kafkaclients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A machine runs one broker. It keeps its addresses and files across restarts.
type machine struct {
	*launch.Process
	args      []string
	log       string
	simulated bool // it runs `teralog sim broker`, whose disk can lose power
	boots     int
	powerCut  bool // since the last start
}

// A machineCluster is a cluster whose brokers the test starts and stops one by one.
type machineCluster struct {
	*cluster
	machines []*machine
}

// startMachines starts brokers whose disks can lose power.
func startMachines(t *testing.T, size int) *machineCluster {
	c := newMachines(t, size, 2*patience)
	var peers []string
	for range size {
		peers = append(peers, "-peer", launch.Address(0, 0))
	}
	for i, m := range c.machines {
		m.simulated = true
		m.args = slices.Concat([]string{"sim", "broker", "-seed", fmt.Sprint(i), "-reserve", "0",
			"-disk", filepath.Join(t.TempDir(), "disk.journal"), "-replica-listen", launch.Address(0, 0)}, m.args, peers)
	}
	c.start(c.machines...)
	c.awaitInSync()
	return c
}

// serve starts the brokers as `teralog serve`, with its default settings.
func (c *machineCluster) serve() {
	var peers []string
	for i := range c.machines {
		peers = append(peers, fmt.Sprint(i+1, "@", launch.Address(0, 0)))
	}
	for _, m := range c.machines {
		m.args = append([]string{"serve", "--peers", strings.Join(peers, ",")}, m.args...)
	}
	c.start(c.machines...)
	c.awaitInSync()
}

// newMachines chooses the addresses and files of brokers, but does not start them.
func newMachines(t *testing.T, size int, timeout time.Duration) *machineCluster {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	c := &machineCluster{cluster: &cluster{T: t, ctx: ctx}}
	var native []string
	for i := range size {
		native, c.seeds = append(native, launch.Address(0, 0)), append(c.seeds, launch.Address(0, 0))
		dir := t.TempDir()
		m := &machine{log: filepath.Join(dir, "log"), args: []string{"--node", fmt.Sprint(i + 1), "--data-dir", filepath.Join(dir, "data"),
			"--http", "127.0.0.1:0", "--listen", native[i], "--kafka-listen", c.seeds[i]}}
		c.machines = append(c.machines, m)
		t.Cleanup(func() {
			if m.Process == nil {
				return
			}
			m.Kill()
			if t.Failed() {
				t.Logf("broker %d: %s", i+1, tail(string(c.readFile(m.log))))
			}
		})
	}
	c.bootstrap, c.native = strings.Join(c.seeds, ","), strings.Join(native, ",")
	c.env = append(os.Environ(), "TERALOG_SERVERS="+c.native)
	return c
}

// start starts the brokers of machines, and waits until they serve.
func (c *machineCluster) start(machines ...*machine) {
	for _, m := range machines {
		args := m.args
		if m.simulated {
			args = slices.Concat(args, []string{"-boot", fmt.Sprint("boot-", m.boots), fmt.Sprint("-power-cut=", m.powerCut)})
		}
		p, err := launch.Start(m.log, exec.Command(binary, args...))
		c.must(err)
		m.Process, m.powerCut = p, false
	}
	for _, m := range machines {
		c.must(m.AwaitReady(c.ctx))
	}
}

// cutPower kills all brokers at once. Each starts again with a new boot id, and may lack any data that it had not flushed.
func (c *machineCluster) cutPower() {
	for _, m := range c.machines {
		c.must(m.Suspend())
	}
	for _, m := range c.machines {
		c.must(m.Kill())
		m.boots++
		m.powerCut = true
	}
}

// awaitInSync waits until every broker has joined, and is in sync in every partition.
func (c *machineCluster) awaitInSync() {
	client := c.franz()
	defer client.Close()
	c.eventually("all replicas to be in sync", func() bool {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(c.ctx, client)
		if err != nil || len(metadata.Brokers) < len(c.machines) {
			return false
		}
		for _, topic := range metadata.Topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) < len(c.machines) {
					return false
				}
			}
		}
		return true
	})
}
