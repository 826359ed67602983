package torture

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// Each fault of a cluster starts with every replica in sync. Only the power cut of
// all may lose acknowledged records.
var clusterFaults = append([]*fault{
	{"kill", 2, "", takeDown(func(t *torture, _ context.Context) error { return t.kill() })},
	{"restart", 0.5, "", takeDown(func(t *torture, _ context.Context) error { return t.stop() })},
	{"power cut", 1, "", takeDown(func(t *torture, _ context.Context) error { return t.powerOffNodes(t.node) })},
	{"failed fsync", 0.3, "", takeDown((*torture).exitOnFsync)},
	{"wiped disk", 0.3, "", takeDown((*torture).wipeDisk)},
	{"flipped bit", 0.3, logDamage, (*torture).flipBit},
	{"pause", 1, "", (*torture).pauseNode},
	{"network partition", 1, "", (*torture).partition},
	{"leader transfers", 0.3, "", (*torture).transferLeaders},
	{"kill of all", 0.3, "", (*torture).killCluster},
	{"power cut of all", 0.3, logPossibleLoss, (*torture).powerOffCluster},
}, lastingFaults...)

func (t *torture) clustered() bool { return t.size > 1 }

func (t *torture) faults() []*fault {
	if t.selected != nil {
		return t.selected
	}
	if t.sites > 0 {
		return slices.Concat(clusterFaults, siteFaults)
	}
	if t.clustered() {
		return clusterFaults
	}
	return singleFaults
}

// found starts the new cluster. With an older release, that founds it, since founders must
// support the same level. Then all brokers but node 2 are upgraded.
func (t *torture) found(ctx context.Context) error {
	for _, n := range t.nodes {
		n.program = t.older
	}
	if err := t.startAll(ctx); err != nil || t.older == "" {
		return err
	}
	for i, n := range t.nodes {
		if i == 1 {
			continue
		}
		n.program = ""
		if err := n.stop(); err != nil {
			return err
		}
	}
	return t.startAll(ctx)
}

// startAll starts the stopped brokers and waits until the cluster is healthy.
func (t *torture) startAll(ctx context.Context) error {
	if err := startNodes(ctx, t.nodes); err != nil || !t.clustered() {
		return err
	}
	var problem error
	if err := t.await(ctx, 2*recoverLimit, "a healthy cluster", func() bool {
		if problem = t.health(ctx); problem != nil {
			time.Sleep(10 * pollInterval) // each request involves every broker
		}
		return problem == nil
	}); err != nil {
		return errors.Join(err, problem)
	}
	return nil
}

func (t *torture) health(ctx context.Context) error {
	h, err := t.admin.Health(ctx)
	if err != nil {
		return err
	}
	switch d := h.Cluster; {
	case d.Controller == wire.NoNode, len(d.Nodes) < t.size, slices.ContainsFunc(d.Nodes, func(n wire.NodeDescription) bool { return !n.Up || !n.Voter }):
		return fmt.Errorf("controller %d, brokers %+v", d.Controller, d.Nodes)
	case len(h.Findings) > 0 && h.Findings[0].Severity == wire.SeverityProblem:
		return fmt.Errorf("findings %+v", h.Findings)
	}
	return nil
}

// takeDown returns a fault that ends one broker by end and starts it again: at
// once, or after the others have taken over.
func takeDown(end func(*torture, context.Context) error) func(*torture, context.Context) error {
	return func(t *torture, ctx context.Context) error {
		if err := end(t, ctx); err != nil {
			return err
		}
		if t.p = nil; t.rnd.IntN(3) > 0 {
			if err := t.awaitFailover(ctx); err != nil {
				return err
			}
		}
		return t.restart(ctx)
	}
}

// awaitFailover waits until every partition takes writes despite the fault.
func (t *torture) awaitFailover(ctx context.Context) error {
	time.Sleep(10 * ackGrace)
	if err := t.awaitWrites(ctx); err != nil {
		return fmt.Errorf("without node %d: %w", t.id, err)
	}
	return nil
}

func (t *torture) powerOffNodes(nodes ...*node) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, n.tell("stall"))
	}
	time.Sleep(50*time.Millisecond + t.upTo(400*time.Millisecond))
	for _, n := range nodes {
		err = errors.Join(err, n.powerOff())
	}
	return err
}

func (t *torture) wipeDisk(context.Context) error {
	return errors.Join(t.kill(), os.RemoveAll(t.data()), os.Remove(t.disk()))
}

// flipBit damages the first batch header of a replica and removes the index that
// would hide this from recovery. The broker must restore the batch from a peer.
func (t *torture) flipBit(ctx context.Context) error {
	var names []string
	for len(names) == 0 {
		t.node = t.nodes[t.rnd.IntN(t.size)]
		names = t.segments(t.l.topics[t.rnd.IntN(3)].name, 0)
	}
	if err := errors.Join(t.awaitWrites(ctx), t.stop()); err != nil {
		return err
	}
	intact, err := os.ReadFile(names[0])
	if err != nil || len(intact) < wire.HeaderSize {
		return errors.Join(err, fmt.Errorf("%s holds no batch", names[0]))
	}
	damaged := slices.Clone(intact)
	damaged[t.rnd.IntN(wire.HeaderSize)] ^= 1 << t.rnd.IntN(8)
	if err := errors.Join(os.WriteFile(names[0], damaged, 0o644), os.RemoveAll(strings.TrimSuffix(names[0], "log")+"index")); err != nil {
		return err
	}
	if err := t.restart(ctx); err != nil {
		return err
	}
	if now, err := os.ReadFile(names[0]); err != nil || !bytes.HasPrefix(now, intact[:wire.HeaderSize]) {
		return errors.Join(err, fmt.Errorf("node %d is in sync, but %s is not repaired", t.id, names[0]))
	}
	return nil
}

func (t *torture) pauseNode(ctx context.Context) error {
	err := t.p.Suspend()
	if time.Sleep(t.upTo(2 * time.Second)); err == nil && t.rnd.IntN(3) > 0 {
		err = t.awaitFailover(ctx)
	}
	if err := errors.Join(err, t.p.Resume()); err != nil {
		return err
	}
	return t.restart(ctx)
}

// partition blocks the connections that one broker opens to the others, those that
// they open to it, or both. Clients still reach it.
func (t *torture) partition(ctx context.Context) (err error) {
	direction := t.rnd.IntN(3)
	if direction != 0 {
		err = t.blockInbound(ports(t.node))
	}
	if direction != 1 {
		err = errors.Join(err, t.block(ports(t.others()...)...))
	}
	if err := errors.Join(err, t.awaitFailover(ctx), t.heal(injection{})); err != nil {
		return fmt.Errorf("blocked %s: %w", [...]string{"outbound", "inbound", "both ways"}[direction], err)
	}
	return t.restart(ctx)
}

// transferLeaders moves leadership ten times a second.
func (t *torture) transferLeaders(ctx context.Context) error {
	for range 30 {
		all, err := t.admin.ListPartitions(ctx, t.l.topics[t.rnd.IntN(len(t.l.topics))].name, wire.AnyPartition)
		if err != nil {
			return err
		}
		if p := all[t.rnd.IntN(len(all))]; len(p.ISR) > 0 {
			err = t.admin.TransferLeader(ctx, p.ID, p.ISR[t.rnd.IntN(len(p.ISR))])
		}
		if err != nil && !wire.CodeOf(err).Definite() { // the ISR may have changed
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return t.restart(ctx)
}

func (t *torture) killCluster(ctx context.Context) error {
	if err := killAll(t.nodes); err != nil {
		return err
	}
	return t.restart(ctx)
}

func (t *torture) powerOffCluster(ctx context.Context) error {
	if err := t.powerOffNodes(t.nodes...); err != nil {
		return err
	}
	return t.restartAfterLoss(ctx, func() error { return nil })
}

// compareReplicas expects identical logs of each partition without retention.
func (t *torture) compareReplicas() error {
	for _, topic := range t.l.topics[:3] {
		for p := range topic.partitions {
			var sums []string
			for _, n := range t.nodes {
				names, sum := n.segments(topic.name, p), sha256.New()
				for _, name := range names {
					b, err := os.ReadFile(name)
					if err != nil {
						return err
					}
					sum.Write(b)
				}
				if len(names) > 0 {
					sums = append(sums, fmt.Sprintf("%.8x", sum.Sum(nil)))
				}
			}
			if len(sums) != t.replication() || slices.Min(sums) != slices.Max(sums) {
				return fmt.Errorf("the replicas of %s/%d differ: checksums %v", topic.name, p, sums)
			}
		}
	}
	return nil
}
