package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A node is one machine, which keeps its addresses and files across broker processes.
type node struct {
	id             wire.NodeID
	dir            string
	addr, peer     string
	replica, kafka string // only in a cluster
	rack           string // only with --sites
	program        string // empty: this one
	seed           uint64
	args           []string // of every start
	flags          []string // of the next start only
	boots          int
	starts         uint64
	logChecked     int64    // bytes
	p              *process // nil while the broker is meant to be down

	wasSlow bool // it has been demoted as slow in this run
}

// newNodes prepares size nodes, numbered from 1, with their files under dir.
func newNodes(dir string, size int, seed uint64) ([]*node, error) {
	free := make([]string, 4*size)
	for i := range free {
		free[i] = launch.Address(0, 0)
	}
	nodes := make([]*node, size)
	for i := range nodes {
		n := &node{id: wire.NodeID(i + 1), dir: dir, addr: free[i], peer: free[size+i], seed: seed + uint64(i)<<24}
		if size > 1 {
			n.dir = filepath.Join(dir, fmt.Sprint("node", n.id))
			n.replica, n.kafka = free[2*size+i], free[3*size+i]
			n.args = []string{"-replica-listen", n.replica, "-kafka-listen", n.kafka}
			for _, peer := range free[size : 2*size] {
				n.args = append(n.args, "-peer", peer)
			}
		}
		if err := os.MkdirAll(n.dir, 0o755); err != nil {
			return nil, err
		}
		nodes[i] = n
	}
	return nodes, nil
}

func addrs(nodes []*node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.addr)
	}
	return all
}

// startNodes starts the brokers that are not running and waits until all serve.
func startNodes(ctx context.Context, nodes []*node) error {
	for _, n := range nodes {
		if n.p == nil || n.exited() {
			if err := n.launch(); err != nil {
				return err
			}
		}
	}
	for _, n := range nodes {
		if err := n.p.serving(ctx); err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

func killAll(nodes []*node) (err error) {
	for _, n := range nodes {
		if n.p != nil {
			err = errors.Join(err, n.kill())
		}
	}
	return err
}

func (n *node) data() string { return filepath.Join(n.dir, "data") }
func (n *node) disk() string { return filepath.Join(n.dir, "disk.journal") }
func (n *node) log() string  { return filepath.Join(n.dir, "broker.log") }

func (n *node) start(ctx context.Context) error { return startNodes(ctx, []*node{n}) }

func (n *node) launch() (err error) {
	n.starts++
	args := []string{"sim", "broker", "-node", fmt.Sprint(n.id), "-data-dir", n.data(), "-listen", n.addr, "-http", "127.0.0.1:0",
		"-reserve", fmt.Sprint(1 << 20), "-disk", n.disk(), "-seed", fmt.Sprint(n.seed<<32 + n.starts)}
	if n.boots > 0 {
		args = append(args, "-boot", fmt.Sprintf("boot-%d", n.boots))
	}
	n.p, err = spawnAs(n.log(), cmp.Or(n.program, launch.Self()), slices.Concat(args, n.args, n.flags)...)
	n.flags = nil
	return err
}

func (n *node) exited() bool {
	select {
	case <-n.p.Exited:
		return true
	default:
		return false
	}
}

func (n *node) kill() error { return n.end((*process).kill) }
func (n *node) stop() error { return n.end((*process).stop) }

func (n *node) end(how func(*process) error) error {
	p := n.p
	n.p = nil
	if err := how(p); err != nil {
		return fmt.Errorf("ending node %d: %w", n.id, err)
	}
	return nil
}

// powerOff kills the broker; the next one starts without the unsynced bytes.
func (n *node) powerOff() error {
	n.boots++
	n.flags = []string{"-power-cut"}
	return n.kill()
}

// tell sends the broker a fault command.
func (n *node) tell(format string, args ...any) error {
	if _, err := fmt.Fprintf(n.p.Stdin, format+"\n", args...); err != nil && !errors.Is(err, io.ErrClosedPipe) {
		return fmt.Errorf("fault command for node %d: %w", n.id, err)
	}
	return nil
}

// segments returns the log files of one replica, oldest first.
func (n *node) segments(topic string, partition int32) (names []string) {
	dir := filepath.Join(n.data(), "topics", topic, fmt.Sprintf("partition-%04d", partition))
	entries, _ := os.ReadDir(dir) // absent on a node without the replica
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".log") {
			names = append(names, filepath.Join(dir, e.Name()))
		}
	}
	return names
}

func (n *node) verifyFiles() error {
	var report strings.Builder
	damaged, err := storage.VerifyPath(&report, vfs.OS(), n.data())
	if damaged > 0 {
		return fmt.Errorf("node %d: %d damaged places\n%s", n.id, damaged, &report)
	}
	return err
}
