package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxRegistrationBytes bounds an encoded Registration.
const maxRegistrationBytes = 256 << 10

// RegisterBroker announces a broker process and fences the one before it. The
// broker stays fenced until UnfenceBroker. A repeat with the same Incarnation
// only updates the listeners and adds directories.
type RegisterBroker struct {
	Registration
	// Previous is the broker epoch that this registration replaces, or 0. With
	// any other the error is CONFLICT, so that the delayed registration of a
	// dead process cannot replace its successor's.
	Previous int64
	// The replicas in these directories, and these replicas, may have lost
	// records that they had acknowledged.
	UntrustedDirs []wire.UUID
	Untrusted     []wire.PartitionID
	// Unclean says that the last process did not stop cleanly, so that the disks may
	// be snapshots taken while it ran.
	Unclean bool
}

func (c RegisterBroker) code(f *codec) Command {
	codeRegistration(f, &c.Registration)
	codeInt(f, &c.Previous)
	codeList(f, &c.UntrustedDirs, codeUUID)
	codeList(f, &c.Untrusted, codePartitionID)
	codeTrailingFlag(f, &c.Unclean)
	return c
}

func (c RegisterBroker) decide(d *decision) error {
	if err := c.check(d.image); err != nil {
		return err
	}
	old := d.broker(c.Node)
	if old == nil {
		old = new(Broker)
	}
	switch {
	case old.Incarnation == c.Incarnation:
		added := filter(c.Dirs, func(dir BrokerDir) bool { return old.dir(dir.ID) == nil })
		if b := *old; len(added) > 0 || !slices.Equal(b.Listeners, c.Listeners) {
			b.Listeners, b.Dirs = c.Listeners, slices.Concat(b.Dirs, added)
			d.emit(brokerSet{&b})
		}
		return nil
	case old.Epoch != c.Previous:
		return wire.Errorf(wire.CodeConflict, "node %d has broker epoch %d, not %d", c.Node, old.Epoch, c.Previous)
	}
	trustedDirs, untrusted := map[wire.UUID]bool{}, map[wire.PartitionID]bool{}
	for _, dir := range c.Dirs {
		before := old.dir(dir.ID)
		restored := before != nil && dir.Start != 0 && dir.Start <= before.Start
		trustedDirs[dir.ID] = !restored && !slices.Contains(c.UntrustedDirs, dir.ID)
	}
	for _, id := range c.Untrusted {
		untrusted[id] = true
	}
	b := Broker{Registration: c.Registration, Epoch: int64(d.offset) + 1, Fenced: true, Draining: old.Draining, Leaving: old.Leaving}
	d.setBroker(b, func(x *transition) {
		dir, _ := x.Dir(c.Node)
		x.leave(c.Node, trustedDirs[dir] && !untrusted[x.id])
		if c.Unclean && len(x.Replicas) > 1 && !mem.Mutant("stale copy elected") {
			x.unverified = with(x.unverified, c.Node)
		}
	})
	return nil
}

func (r Registration) check(i *Image) error {
	var encoded codec
	codeRegistration(&encoded, &r)
	switch {
	case r.Node < 0 || r.Incarnation == wire.UUID{} || len(r.Dirs) == 0 || r.Dirs[0].ID == wire.UUID{}:
		return invalid("a registration needs a node number, an incarnation and a data directory")
	case len(encoded.out) > maxRegistrationBytes:
		return invalid("the registration of node %d has %d bytes; the limit is %d", r.Node, len(encoded.out), maxRegistrationBytes)
	case i.level < r.MinLevel || i.level > r.MaxLevel:
		return invalid("node %d supports feature levels %d to %d, and the cluster is at level %d", r.Node, r.MinLevel, r.MaxLevel, i.level)
	case slices.Contains(i.retired, r.Dirs[0].ID):
		return invalid("node %d was decommissioned; empty its data directories to let it join again", r.Node)
	case i.Broker(r.Node) == nil && cow.Len(i.brokers) >= MaxBrokers:
		return invalid("the cluster has reached its limit of %d brokers", MaxBrokers)
	}
	return nil
}

// setBroker records a broker's new state, and the elections that follow from
// it, in one change. each, if not nil, is applied to its partitions first.
func (d *decision) setBroker(b Broker, each func(*transition)) {
	d.changed = &b
	d.emit(brokerSet{&b})
	d.eachReplica(b.Node, each)
}

// incarnation returns a copy of the broker, or FENCED_EPOCH unless epoch is its
// current broker epoch.
func (d *decision) incarnation(node wire.NodeID, epoch int64) (Broker, error) {
	b := d.broker(node)
	if b == nil || b.Epoch != epoch || epoch == 0 {
		return Broker{}, wire.Errorf(wire.CodeFencedEpoch, "node %d is not registered with broker epoch %d", node, epoch)
	}
	return *b, nil
}

// UnfenceBroker lets a broker lead and join ISRs. Submit it once the broker has
// applied its registration and its heartbeats arrive. It has no effect after
// StopBroker.
type UnfenceBroker struct {
	Node  wire.NodeID
	Epoch int64 // broker epoch
}

func (c UnfenceBroker) decide(d *decision) error {
	b, err := d.incarnation(c.Node, c.Epoch)
	if err == nil && b.Fenced && !b.Stopping {
		b.Fenced = false
		d.setBroker(b, nil)
	}
	return err
}

// FenceBroker takes a broker out of every ISR and elects new leaders for its
// partitions, in one entry.
type FenceBroker struct {
	Node   wire.NodeID
	Epoch  int64  // broker epoch
	Reason string // becomes Broker.Reason
}

func (c FenceBroker) decide(d *decision) error {
	b, err := d.incarnation(c.Node, c.Epoch)
	if err == nil && !b.Fenced {
		b.Fenced, b.Reason = true, c.Reason[:min(len(c.Reason), 256)]
		d.setBroker(b, nil)
	}
	return err
}

// StopBroker begins a controlled shutdown: the broker hands over leadership and
// leaves every ISR of which it is not the last member.
type StopBroker struct {
	Node  wire.NodeID
	Epoch int64 // broker epoch
}

func (c StopBroker) decide(d *decision) error {
	b, err := d.incarnation(c.Node, c.Epoch)
	if err == nil && !b.Stopping {
		b.Stopping = true
		d.setBroker(b, nil)
	}
	return err
}

// SetFailedDirs replaces the set of a broker's failed or stalled directories.
// Their replicas leave every ISR of which they are not the last member.
type SetFailedDirs struct {
	Node  wire.NodeID
	Epoch int64 // broker epoch
	Dirs  []wire.UUID
}

func (c SetFailedDirs) decide(d *decision) error {
	b, err := d.incarnation(c.Node, c.Epoch)
	if err != nil {
		return err
	}
	dirs := slices.Clone(b.Dirs)
	for n := range dirs {
		dirs[n].Failed = slices.Contains(c.Dirs, dirs[n].ID)
	}
	if !slices.Equal(dirs, b.Dirs) {
		b.Dirs = dirs
		d.setBroker(b, nil)
	}
	return nil
}
