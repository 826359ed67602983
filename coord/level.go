package coord

import (
	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// A Level is a feature level: the formats that a cluster may write. Every build
// reads all levels up to its MaxLevel and writes only the committed one, so an
// upgrade can be rolled back until the level is raised.
type Level uint16

// The levels at which old metadata changes its layout. It is replayed at those until it is raised.
const (
	firstLevel   Level = 1 // one replica for each partition; brokers do not register
	clusterLevel Level = 2 // clusterRecords and their form of snapshot
)

// MaxLevel is the newest level of this build. Package internal/base/feature lists what each one brings.
const MaxLevel Level = feature.MaxLevel

// Level returns the committed feature level.
func (i *Image) Level() Level { return i.level }

// Require returns UNSUPPORTED if the cluster is below the level that what needs.
func (i *Image) Require(level Level, what string) error {
	if i.level >= level {
		return nil
	}
	return wire.Errorf(wire.CodeUnsupported, "feature level %d is required for %s, and the cluster is at level %d; run `teralog cluster upgrade`", level, what, i.level)
}

// RaiseLevel raises the feature level for good, if every registered broker supports it. For
// feature.MinLevel the registrations do not count, since they name the binaries of a stopped cluster.
type RaiseLevel struct{ Level Level }

func (c RaiseLevel) decide(d *decision) error {
	switch {
	case c.Level > MaxLevel:
		return wire.Errorf(wire.CodeUnsupported, "the controller supports feature levels up to %d, not %d", MaxLevel, c.Level)
	case c.Level < d.image.level:
		return invalid("the feature level is %d and cannot be lowered", d.image.level)
	case c.Level == d.image.level:
		return nil
	}
	for b := range cow.Values(d.image.brokers) {
		if b.Epoch != 0 && max(b.MaxLevel, feature.MinLevel) < c.Level {
			return wire.Errorf(wire.CodeUnsupported, "node %d supports feature level %d at most; upgrade its binary first", b.Node, b.MaxLevel)
		}
	}
	raised := levelRaised{level: c.Level}
	if d.image.level < clusterLevel {
		raised.founders = nodesOf(d.members.Voters)
	}
	d.emit(raised)
	return nil
}

// A levelGuard raises the data directory's feature level before the first entry
// or snapshot of a higher level is stored, so that older builds refuse the
// directory instead of misreading it.
type levelGuard struct{ *raftstore.Store }

func (g levelGuard) Append(entries []raft.Entry) error {
	for n := 0; n < len(entries) && g.Level() < int(MaxLevel); n++ {
		if err := g.RaiseLevel(int(levelOf(entries[n]))); err != nil {
			return err
		}
	}
	return g.Store.Append(entries)
}

func (g levelGuard) Stage(s raft.Snapshot, offset uint64, data []byte) error {
	if offset == 0 {
		if err := g.RaiseLevel(int(snapshotLevel(data))); err != nil {
			return err
		}
	}
	return g.Store.Stage(s, offset, data)
}

// levelOf returns the level that an entry raises the cluster to, or firstLevel.
func levelOf(e raft.Entry) Level {
	level := firstLevel
	if e.Kind != raft.Command {
		return level
	}
	changes, _ := readEntry(e.Data) // replay reports an error
	for _, c := range changes {
		for _, r := range c.records {
			if raised, ok := r.(levelRaised); ok {
				level = raised.level
			}
		}
	}
	return level
}

// snapshotLevel returns the level of a snapshot, given its first bytes.
func snapshotLevel(state []byte) Level {
	r := wire.NewReader(state)
	r.I64() // the version
	return Level(max(-r.I64(), int64(firstLevel)))
}
