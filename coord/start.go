package coord

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
)

const (
	// snapshotBytes is how many bytes of entries lie between two snapshots, if
	// not a quarter of the last one is more.
	snapshotBytes = 4 << 20

	// maxEntryBytes bounds an entry: it has to go into one batch.
	maxEntryBytes = 8 << 20
)

// bootstrap begins the metadata if there is none and this node is the one to do
// it.
func (c *Coord) bootstrap(m *raftstore.Store, self raft.Peer) (err error) {
	if !m.Fresh() {
		return nil
	}
	first := raft.Members{Voters: []raft.Peer{self}}
	if c.o.Cluster != nil {
		if first, err = c.o.Cluster.First(); err != nil || len(first.Voters) == 0 {
			return err
		}
	}
	return raft.Bootstrap(m, first)
}

// foundLevel writes the feature level of a new cluster as its second entry. Only
// a founder is ever in term 1, so this also completes a founding that a crash
// interrupted.
func (c *Coord) foundLevel(m *raftstore.Store) error {
	if m.Term() != 1 {
		return nil
	}
	s, err := m.Load()
	if err != nil || len(s.Entries) != 1 || s.Entries[0].Index != 1 || s.Entries[0].Kind != raft.Membership {
		return err
	}
	first, err := raft.DecodeMembers(s.Entries[0].Data)
	if err != nil {
		return err
	}
	raised := change{records: []record{levelRaised{cmp.Or(c.o.Level, MaxLevel), nodesOf(first.Voters)}}}
	if err := c.loop.log.Append([]raft.Entry{{Index: 2, Term: 1, Kind: raft.Command, Data: joinEntry(1, appendChange(nil, raised))}}); err != nil {
		return err
	}
	return m.Sync()
}

// doubtTicks returns how long a voter that starts waits to hear all the others before it
// helps to elect a controller. Any used directory may be a snapshot, but only a known
// copy is worth an outage.
func doubtTicks(dir *storage.Dir) int {
	switch {
	case dir.Restored():
		return math.MaxInt
	case dir.Start().Number > 1:
		return 40 // twice the longest election timeout
	}
	return 0
}

// drive starts Raft on what the log holds.
func (c *Coord) drive(self raft.Peer, cluster raft.UUID, now mem.Now) (err error) {
	c.loop.now = now
	var transport raft.Transport = nobody{}
	if c.o.Cluster != nil {
		transport = c.o.Cluster.Transport
	}
	config := raft.Config{Cluster: cluster, Self: self, Seed: binary.LittleEndian.Uint64(self.Incarnation[:]), MaxEntryBytes: maxEntryBytes}
	config.DoubtTicks = c.doubtTicks
	config.HeartbeatTicks = heartbeatTicks
	c.loop.driver, err = raft.NewDriver(config, c.loop.log, transport, machine{c}, raft.Options{
		SnapshotBytes: snapshotBytes, SnapshotEntries: c.o.SnapshotEvery,
	})
	if err == nil {
		c.report()
	}
	return err
}

// lead turns Raft until this node, if it is the only one, leads in a new term
// and has applied all there is.
func (c *Coord) lead(self raft.Peer, now mem.Now) error {
	s := c.loop.driver.Status()
	if m := s.Members; len(m.Outgoing) > 0 || !slices.Equal(m.Voters, []raft.Peer{self}) || s.Damaged && c.o.Cluster != nil {
		if c.o.Cluster != nil {
			return nil
		}
		return fmt.Errorf("the metadata log belongs to nodes %v, but node %v was started without peers", m.Voters, self)
	}
	// The only voter has no one to pull from, and its caller cannot dial before Open returns.
	c.loop.puller.next = math.MaxInt64
	defer func() { c.loop.puller.next = 0 }()
	const turns = 100 // more than an election timeout, and what follows it
	for range turns {
		if s := c.loop.driver.Status(); s.Leads && s.Applied == s.Last {
			return nil
		}
		c.loop.driver.Tick()
		if _, err := c.Turn(now); err != nil {
			return err
		}
	}
	if full := c.loop.log.LastShortage(); full != nil {
		return full
	}
	return fmt.Errorf("no term is left after %d", raft.MaxTerm)
}

// nobody is the transport of a node alone.
type nobody struct{}

// Send implements raft.Transport.
func (nobody) Send([]raft.Message) {}
