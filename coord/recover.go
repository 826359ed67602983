package coord

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The lost voters may have committed entries that no survivor has. A recovery skips
// each counter ahead, so that nothing that those entries gave out is given out again.
const (
	indexGap    = 1 << 32 // also of broker epochs, audit keys and item versions
	termGap     = 1 << 20
	producerGap = maxSkip << 10
	// epochGap comes on top of epochFloor, which overtakes it within three hours.
	epochGap = 10_000
)

// trashGrace is how long the trash is kept after a recovery, which may have missed an undelete.
const trashGrace = 7 * day

// reasonLost marks a lost broker until another process registers under its number.
const reasonLost = "given up by `teralog cluster recover`"

// A Survivor is the metadata of a stopped broker, from which a cluster that has lost
// its quorum can continue. It belongs to one goroutine.
type Survivor struct {
	// Image includes entries that are not known to be committed, since they may be.
	Image   *Image
	Term    raft.Term // of the last entry
	Index   raft.Index
	Written int64 // when the last entry was stored, in Unix milliseconds; 0: unknown
	Members raft.Members
	Damaged bool // further entries cannot be read

	self  raft.Peer
	store *raftstore.Store
}

// OpenSurvivor reads the metadata in dir. The caller must close the result.
func OpenSurvivor(dir *storage.Dir, now mem.Now) (*Survivor, error) {
	s := &Survivor{self: raft.Peer{ID: raft.NodeID(dir.Node()), Incarnation: raft.UUID(dir.ID())}}
	var err error
	if s.store, err = raftstore.Open(dir, s.self, false, slog.New(slog.DiscardHandler), now); err != nil {
		return nil, err
	}
	if err := s.load(); err != nil {
		return nil, s.store.Abort(err)
	}
	return s, nil
}

func (s *Survivor) load() error {
	state, err := s.store.Load()
	if err != nil {
		return err
	}
	base := emptyImage
	if s.Term, s.Index, s.Members = state.Snapshot.Term, state.Snapshot.Index, state.Snapshot.Members; s.Index > 0 {
		encoded, err := s.store.State()
		if err != nil {
			return err
		}
		if base, err = readImage(encoded); err != nil {
			return err
		}
	}
	d := base.edit()
	for _, e := range state.Entries {
		switch s.Term, s.Index = e.Term, e.Index; e.Kind {
		case raft.Command:
			err = d.replayValue(raftstore.OffsetOf(e.Index), e.Data)
		case raft.Membership:
			s.Members, err = raft.DecodeMembers(e.Data)
		}
		if err != nil {
			return err
		}
	}
	s.Image, s.Written, s.Damaged = &d.Image, s.store.Written(), state.Damaged > s.Index
	return nil
}

// Close closes the metadata log.
func (s *Survivor) Close() { s.store.Abandon() }

// Voters returns the voters, with the outgoing ones during a change.
func (s *Survivor) Voters() []wire.NodeID {
	return with(nodesOf(s.Members.Voters), nodesOf(s.Members.Outgoing)...)
}

// RecoveryIndex returns the index at which Recover continues the log.
func (s *Survivor) RecoveryIndex() raft.Index { return s.Index + indexGap }

// Recover atomically replaces the log by a snapshot in
// which this broker is the only voter. Every partition then elects the longest log
// among the brokers that are not lost, and reports a possible loss. audit is stored
// as in As. The caller must first have cut this broker off from the old quorum for good.
func (s *Survivor) Recover(lost []wire.NodeID, audit []byte, now mem.Now) error {
	snapshot := raft.Snapshot{Index: s.RecoveryIndex(), Term: s.store.Term() + termGap, Members: raft.Members{Voters: []raft.Peer{s.self}}}
	if snapshot.Term > raft.MaxTerm-termGap {
		return fmt.Errorf("too few terms are left after %d", s.store.Term())
	}
	d := s.Image.edit()
	d.version = raftstore.OffsetOf(snapshot.Index)
	if err := d.recover(wire.NodeID(s.self.ID), lost, now); err != nil {
		return err
	}
	d.setItem(Op{Table: AuditTable, Key: auditKey(d.version, 0), Value: audit})
	state := appendState(wire.Append64(nil, d.version), &d.Image)
	snapshot.Size = uint64(len(state))
	if err := s.store.SetVote(raft.Vote{Term: snapshot.Term}); err != nil {
		return err
	}
	if err := (levelGuard{s.store}).Stage(snapshot, 0, state); err != nil {
		return err
	}
	if err := s.store.Repaired(); err != nil { // first, since no leader would ever clear the mark
		return err
	}
	return s.store.Install(snapshot)
}

// recover fences all brokers and takes all partitions offline. Lost brokers keep their
// assignments, so that their replacements get the replicas back.
func (d *draft) recover(self wire.NodeID, lost []wire.NodeID, now mem.Now) error {
	d.voters = nil
	d.itemVersion += indexGap
	d.noteRecovery(lost)
	if d.nextProducer < wire.ReleaseProducer/2 {
		d.nextProducer += producerGap
	}
	for _, old := range d.Brokers() {
		b := *old
		b.Fenced, b.Stopping, b.Leaving = true, false, b.Leaving && b.Node != self
		if b.Reason = "has not started since `teralog cluster recover`"; slices.Contains(lost, b.Node) {
			b.Reason = reasonLost
		}
		cow.Set(&d.brokers, b.Node, &b)
	}
	for _, old := range slices.Collect(d.AllTopics()) {
		t := d.editTopic(old.ID)
		if t.Trashed() {
			t.PurgeAt = max(t.PurgeAt, now.Wall+trashGrace.Milliseconds())
		}
		if minISR := old.MinISRWithout(lost); minISR != t.Config.MinISR {
			if err := d.reconfigure(t, withMinISR(t.Settings, minISR), t.inherited); err != nil {
				return err
			}
		}
		for n, p := range old.States {
			d.setPartition(t, n, p.recovered(lost, epochFloor(now.Wall-t.Created)))
		}
	}
	return nil
}

// recovered returns p as it waits for the logs of all surviving replicas. Its ISR may
// be out of date, so it serves only as the baseline.
func (p Partition) recovered(lost []wire.NodeID, floor wire.Epoch) *Partition {
	p.Leader, p.ISR, p.ELR, p.unclean, p.ends, p.dirMoves = wire.NoNode, nil, nil, false, nil, nil
	p.succession = succession{}
	if p.LastKnown = without(p.Replicas, lost...); len(p.LastKnown) == 0 {
		p.LastKnown = p.Replicas
	}
	if !mem.Mutant("recovery reuses leader epochs") {
		p.LeaderEpoch = max(p.LeaderEpoch, floor) + epochGap
	}
	p.PartitionEpoch += epochGap
	return &p
}

// MinISRWithout returns t's min.insync.replicas after a recovery without the lost
// brokers. Only the built-in default is lowered; the controller raises it again.
func (t *Topic) MinISRWithout(lost []wire.NodeID) int64 {
	minISR := t.Config.MinISR
	if t.hasBuiltInMinISR() {
		for _, p := range t.States {
			minISR = min(minISR, int64(max(len(without(p.Replicas, lost...)), 1)))
		}
	}
	return minISR
}

func (t *Topic) hasBuiltInMinISR() bool {
	_, inherited := kafkaconfig.Named(keyMinISR).In(t.inherited)
	return !t.chosenMinISR && !inherited && !hasSetting(t.Settings, keyKafkaMinISR)
}

// Lost reports whether a recovery of the quorum gave the broker up, and it has not been replaced.
func (b *Broker) Lost() bool { return b.Fenced && b.Reason == reasonLost }

// survivors counts the brokers that may hold the topic and are not lost.
func (p *placer) survivors() int {
	return len(filter(p.hosts, func(h host) bool { return h.allowed && !h.Lost() }))
}

// Written returns when the newest entry in this node's log was stored, in Unix
// milliseconds, or 0 if that is unknown.
func (c *Coord) Written() int64 { return c.written() }
