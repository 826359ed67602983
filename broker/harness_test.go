package broker

import (
	"net"
	"strings"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire/rpc"
)

// Package inproc imports this one, so the tests in it cannot import inproc. They reach it through
// these variables, which harness_link_test.go sets.
var (
	// FoundCluster returns the nodes of a new cluster, all down. They are killed when the test ends.
	FoundCluster func(t testing.TB, size int, setup NodeSetup) []HarnessNode
	// OpenManual is inproc.OpenManual.
	OpenManual func(vfs.FS, func(*Config, *Env)) (*Broker, error)
)

// A HarnessNode is an *inproc.Node.
type HarnessNode interface {
	Launch() bool
	AwaitStart() error
	Broker() *Broker
	Interrupt()
	Wait() error
}

// A NodeSetup holds optional fields of inproc.Cluster and inproc.Node.
type NodeSetup struct {
	Net       *rpc.MemNet
	Adapt     func(*Config, *Env)
	BeforeRun func(*Broker, net.Listener) net.Listener
}

// A live is a single broker that runs.
type live struct {
	t    testing.TB
	b    *Broker
	node HarnessNode
}

// single describes a broker with the comma-separated data directories dirs. It listens at
// broker:1, or on loopback if network is nil.
func single(fs vfs.FS, dirs string, network *rpc.MemNet, set ...func(*Config)) NodeSetup {
	return NodeSetup{Net: network, Adapt: func(c *Config, env *Env) {
		env.FS, env.MaxFiles = fs, descriptorLimit()
		c.DataDirs, c.Reserve = strings.Split(dirs, ","), 0
		if network != nil {
			c.Listen = "broker:1"
		}
		for _, f := range set {
			f(c)
		}
	}}
}

// run starts one broker and waits until it serves.
func run(t testing.TB, setup NodeSetup) *live {
	t.Helper()
	node := FoundCluster(t, 1, setup)[0]
	node.Launch()
	if err := node.AwaitStart(); err != nil {
		t.Fatal(err)
	}
	return &live{t, node.Broker(), node}
}

// stop shuts the broker down, unless it is down.
func (l *live) stop() error {
	l.node.Interrupt()
	return l.node.Wait()
}
