package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/sim/internal/faultfs"
)

// A lasting fault stays in place until every client has been served despite it.
var lastingFaults = []*fault{
	{"isolated broker", 0.2, "", lasting((*torture).isolateFollower)},
	{"isolated controller", 0.2, "", lasting((*torture).isolateController)},
	{"cut link", 0.2, "", lasting((*torture).cutLink)},
	{"one-way link", 0.2, "", lasting((*torture).cutOneWay)},
	{"peer port", 0.1, "", lasting(closePort(func(n *node) []string { return []string{n.peer} }))},
	{"replica port", 0.1, "", lasting(closePort(func(n *node) []string { return []string{n.replica} }))},
	{"client port", 0.1, "", lasting(closePort(func(n *node) []string { return []string{n.addr, n.kafka} }))},
	{"full disk", 0.2, logDiskFull, lasting((*torture).fillNodeDisk)},
	{"failed disk", 0.1, "", lasting((*torture).failDisk)},
	{"hung disk", 0.1, "", lasting((*torture).hangDisk)},
	{"slow", 0.3, "", lasting((*torture).slowDown)},
}

// A lasting fault is held for one to two times minHold. That outlasts the brokers'
// reaction, so that a stall which it causes is seen too.
const minHold = 6 * time.Second

// An injection is a lasting fault in place.
type injection struct {
	what     string
	healDisk string       // the command that ends it, if it is a fault of the target's disk
	end      func() error // if not nil, ends it instead
}

// lasting returns a fault that begin injects while the probes run.
func lasting(begin func(*torture, context.Context) (injection, error)) func(*torture, context.Context) error {
	return func(t *torture, ctx context.Context) error {
		probes, err := t.startProbes(ctx)
		if err != nil {
			return err
		}
		defer probes.stop()
		in, err := begin(t, ctx)
		if err != nil {
			return err
		}
		stalls, err := probes.watch(minHold + t.upTo(minHold))
		t.result.addStalls(*t.doing.Load(), stalls)
		if err != nil {
			err = fmt.Errorf("%s: %w", in.what, err)
		}
		if err := errors.Join(err, t.heal(in)); err != nil {
			return err
		}
		probes.stop()
		if err := t.restart(ctx); err != nil {
			return fmt.Errorf("after %s: %w", in.what, err)
		}
		return probes.deleteTopics(ctx, t.admin)
	}
}

func (t *torture) heal(in injection) (err error) {
	if in.end != nil {
		return in.end()
	}
	if in.healDisk != "" {
		return t.tell("%s", in.healDisk)
	}
	t.clients.block(nil)
	for _, n := range t.nodes {
		if n.p != nil {
			err = errors.Join(err, n.block())
		}
	}
	return err
}

// block replaces the addresses that the broker cannot reach.
func (n *node) block(addrs ...string) error { return n.tell("block %s", strings.Join(addrs, " ")) }

// ports returns every address at which the nodes listen for brokers or clients.
func ports(nodes ...*node) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.peer, n.replica, n.addr, n.kafka)
	}
	return addrs
}

// others returns the nodes other than the target.
func (t *torture) others() []*node {
	return slices.DeleteFunc(slices.Clone(t.nodes), func(n *node) bool { return n == t.node })
}

func (t *torture) anyOther() *node { return t.others()[t.rnd.IntN(t.size-1)] }

// blockInbound keeps the other brokers from reaching addrs.
func (t *torture) blockInbound(addrs []string) (err error) {
	for _, n := range t.others() {
		err = errors.Join(err, n.block(addrs...))
	}
	return err
}

func (t *torture) targetController(ctx context.Context) error {
	return t.await(ctx, recoverLimit, "a controller", func() bool {
		d, err := t.admin.DescribeCluster(ctx)
		if err != nil || d.Controller < 1 {
			return false
		}
		t.node = t.nodes[d.Controller-1]
		return true
	})
}

func (t *torture) isolateController(ctx context.Context) (injection, error) {
	if err := t.targetController(ctx); err != nil {
		return injection{}, err
	}
	return t.isolate()
}

func (t *torture) isolateFollower(ctx context.Context) (injection, error) {
	if err := t.targetController(ctx); err != nil {
		return injection{}, err
	}
	t.node = t.anyOther()
	return t.isolate()
}

func (t *torture) isolate() (injection, error) {
	return injection{what: fmt.Sprintf("node %d cut off from its peers", t.id)}, errors.Join(t.blockInbound(ports(t.node)), t.block(ports(t.others()...)...))
}

func (t *torture) cutLink(context.Context) (injection, error) {
	other := t.anyOther()
	return injection{what: fmt.Sprintf("no link between nodes %d and %d", t.id, other.id)}, errors.Join(t.block(ports(other)...), other.block(ports(t.node)...))
}

func (t *torture) cutOneWay(context.Context) (injection, error) {
	other := t.anyOther()
	return injection{what: fmt.Sprintf("no connections from node %d to node %d", t.id, other.id)}, t.block(ports(other)...)
}

// closePort makes some of the target's ports unreachable for brokers and clients.
func closePort(of func(*node) []string) func(*torture, context.Context) (injection, error) {
	return func(t *torture, _ context.Context) (injection, error) {
		addrs := of(t.node)
		t.clients.block(addrs)
		return injection{what: fmt.Sprintf("no connections to node %d at %v", t.id, addrs)}, errors.Join(t.blockInbound(addrs), t.kafkaLoad.block(addrs))
	}
}

// fillNodeDisk leaves less room than is in use, so that neither the broker's
// reserve nor retention ends the fault.
func (t *torture) fillNodeDisk(context.Context) (injection, error) {
	how := []string{"hidden", "seen"}[t.rnd.IntN(2)]
	return injection{what: fmt.Sprintf("a full disk (%s) on node %d", how, t.id), healDisk: "room"}, t.tell("full %d %s", faultfs.Usage(t.data())/2, how)
}

// failDisk leaves the broker down, since it exits with its only disk.
func (t *torture) failDisk(ctx context.Context) (injection, error) {
	if err := t.exitOnFsync(ctx); err != nil {
		return injection{}, err
	}
	t.p = nil
	return injection{what: fmt.Sprintf("a failed disk on node %d", t.id)}, nil
}

func (t *torture) hangDisk(context.Context) (injection, error) {
	if t.rnd.IntN(2) == 0 {
		return injection{what: fmt.Sprintf("hanging fsyncs on node %d", t.id), healDisk: "go"}, t.tell("stall")
	}
	return injection{what: fmt.Sprintf("hanging writes and fsyncs on node %d", t.id), healDisk: "resume"}, t.tell("hang")
}
