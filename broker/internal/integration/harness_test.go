package integration

import (
	"net"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/inproc"
)

func TestNodeKeepsAddressAndDisk(t *testing.T) {
	for name, end := range map[string]func(*inproc.Node) error{
		"stop": (*inproc.Node).Stop,
		"kill": func(n *inproc.Node) error { n.Kill(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			n := inproc.Start(t, 1).Nodes[0]
			listens := func(want bool) {
				t.Helper()
				conn, err := net.Dial("tcp", n.Config.Listen)
				if err == nil {
					conn.Close()
				}
				if got := err == nil; got != want {
					t.Fatalf("listens = %v (%v), want %v", got, err, want)
				}
			}
			want := n.Broker().Cluster()
			if err := end(n); err != nil {
				t.Fatal(err)
			}
			listens(false)
			if err := inproc.Restart(n); err != nil {
				t.Fatal(err)
			}
			listens(true)
			if got := n.Broker().Cluster(); got != want {
				t.Errorf("cluster id = %v, want %v", got, want)
			}
		})
	}
}

func TestFailedStartCanBeRepeated(t *testing.T) {
	n := inproc.Start(t, 1).Nodes[0]
	n.Kill()
	n.Adapt = func(c *broker.Config, _ *broker.Env) { c.Node = 9 }
	if err := inproc.Restart(n); err == nil {
		t.Fatal("node 9 started on the disk of node 1")
	}
	n.Adapt = nil
	if err := inproc.Restart(n); err != nil || n.Broker() == nil {
		t.Fatalf("the second start gave no broker: %v", err)
	}
}
