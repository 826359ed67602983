package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// siteFaults are lasting faults of a cluster that is stretched over sites.
var siteFaults = []*fault{
	{"site cut", 0.2, "", siteFault((*torture).cutSites)},
	{"site loss", 0.2, "", siteFault((*torture).loseSite)},
	{"site cut and loss", 0.2, "", siteFault((*torture).cutAndLoseSite)},
}

const (
	witnessRack = "witness"
	// operatorDelay is how long after a fault of two sites the run lowers min.insync.racks.
	operatorDelay = time.Second
	// cutBeforeLoss is long enough for every ISR to shrink to one site.
	cutBeforeLoss = 10 * time.Second
)

// checkSites validates --sites, and gives --nodes its default.
func (t *torture) checkSites(nodesGiven bool) error {
	if t.sites != 0 && !nodesGiven {
		t.size = map[int]int{2: 5, 3: 3}[t.sites]
	}
	switch {
	case t.sites != 0 && t.sites != 2 && t.sites != 3:
		return fmt.Errorf("--sites %d: it is 2 or 3", t.sites)
	case t.sites == 2 && (t.size < 5 || t.size%2 == 0):
		return errors.New("--sites 2 needs --nodes 5, 7 or 9, of which one is the witness")
	case t.sites == 3 && t.size%3 != 0:
		return errors.New("--sites 3 needs --nodes 3, 6 or 9")
	}
	return nil
}

// assignRacks deals the nodes out to the sites. With two, the last node is the witness.
func (t *torture) assignRacks() {
	if t.sites == 0 {
		return
	}
	for i, n := range t.nodes {
		n.rack = string("abc"[i%t.sites])
		if t.sites == 2 && i == t.size-1 {
			n.rack, n.args = witnessRack, append(n.args, "-witness")
		}
		n.args = append(n.args, "-rack", n.rack)
	}
}

// replication returns how many replicas the cluster gives a topic.
func (t *torture) replication() int {
	if t.sites == 2 {
		return 4
	}
	return 3
}

func (t *torture) site(rack string) []*node {
	return slices.DeleteFunc(slices.Clone(t.nodes), func(n *node) bool { return n.rack != rack })
}

// setMinRacks changes the cluster default, if the cluster has sites.
func (t *torture) setMinRacks(ctx context.Context, racks int) error {
	if t.sites == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recoverLimit)
	defer cancel()
	set := []wire.Setting{{Key: coord.KeyMinRacks, Value: fmt.Sprint(racks)}}
	return t.admin.Operator().AlterTopicDefaults(ctx, client.TopicChange{Set: set})
}

// siteFault is lasting, with an operator who has two sites go on as one until the fault has ended.
func siteFault(begin func(*torture, context.Context) (injection, error)) func(*torture, context.Context) error {
	return func(t *torture, ctx context.Context) error {
		if t.sites != 2 {
			return lasting(begin)(t, ctx)
		}
		lowered := make(chan error, 1)
		err := lasting(func(t *torture, ctx context.Context) (injection, error) {
			in, err := begin(t, ctx)
			time.AfterFunc(operatorDelay, func() { lowered <- t.setMinRacks(ctx, 1) })
			return in, err
		})(t, ctx)
		if err != nil {
			return err
		}
		return errors.Join(<-lowered, t.setMinRacks(ctx, 2))
	}
}

// cutSites breaks the links between two sites. Both still reach the third, or the witness.
func (t *torture) cutSites(context.Context) (_ injection, err error) {
	a, b := t.site("a"), t.site("b")
	for i := range a {
		err = errors.Join(err, a[i].block(ports(b...)...), b[i].block(ports(a...)...))
	}
	return injection{what: "no link between sites a and b"}, err
}

// loseSite destroys the brokers and disks of the site with the busiest leader. Their
// addresses go silent first, as those of a lost site do.
func (t *torture) loseSite(ctx context.Context) (injection, error) {
	d, err := t.admin.DescribeCluster(ctx)
	if err != nil {
		return injection{}, err
	}
	// Without the third site, a cut between the other two would leave no quorum.
	candidates := slices.DeleteFunc(d.Nodes, func(n wire.NodeDescription) bool { return n.Rack != "a" && n.Rack != "b" })
	rack := slices.MaxFunc(candidates, func(a, b wire.NodeDescription) int { return int(a.Leaders - b.Leaders) }).Rack
	lost := t.site(rack)
	for _, n := range t.nodes {
		if n.rack != rack {
			err = errors.Join(err, n.block(ports(lost...)...))
		}
	}
	t.clients.block(ports(lost...))
	err = errors.Join(err, killAll(lost))
	for _, n := range lost {
		err = errors.Join(err, os.RemoveAll(n.data()), os.Remove(n.disk()))
	}
	return injection{what: "the loss of site " + rack}, err
}

func (t *torture) cutAndLoseSite(ctx context.Context) (injection, error) {
	if in, err := t.cutSites(ctx); err != nil || !task.Sleep(ctx, cutBeforeLoss) {
		return in, errors.Join(err, ctx.Err())
	}
	return t.loseSite(ctx)
}
