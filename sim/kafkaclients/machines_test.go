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

	"github.com/teralog/teralog/internal/harness/launch"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A machine runs `teralog sim broker`, whose disk can lose power. It keeps its addresses and files across restarts.
type machine struct {
	*launch.Process
	args     []string
	log      string
	boots    int
	powerCut bool // since the last start
}

// A machineCluster is a cluster whose brokers the test starts and stops one by one.
type machineCluster struct {
	*cluster
	machines []*machine
}

func startMachines(t *testing.T, size int) *machineCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	c := &machineCluster{cluster: &cluster{T: t, ctx: ctx}}
	var peers, native []string
	for range size {
		peers = append(peers, "-peer", launch.Address(0, 0))
		native = append(native, launch.Address(0, 0))
		c.seeds = append(c.seeds, launch.Address(0, 0))
	}
	c.bootstrap, c.native = strings.Join(c.seeds, ","), strings.Join(native, ",")
	c.env = append(os.Environ(), "TERALOG_SERVERS="+c.native)
	for i := range size {
		dir := t.TempDir()
		m := &machine{log: filepath.Join(dir, "log")}
		m.args = append([]string{"sim", "broker", "-node", fmt.Sprint(i + 1), "-seed", fmt.Sprint(i), "-reserve", "0",
			"-data-dir", filepath.Join(dir, "data"), "-disk", filepath.Join(dir, "disk.journal"), "-http", "127.0.0.1:0",
			"-listen", native[i], "-kafka-listen", c.seeds[i], "-replica-listen", launch.Address(0, 0)}, peers...)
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
	c.start(c.machines...)
	c.awaitInSync()
	return c
}

// start starts the brokers of machines, and waits until they serve.
func (c *machineCluster) start(machines ...*machine) {
	for _, m := range machines {
		flags := []string{"-boot", fmt.Sprint("boot-", m.boots), fmt.Sprint("-power-cut=", m.powerCut)}
		p, err := launch.Start(m.log, exec.Command(binary, slices.Concat(m.args, flags)...))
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
