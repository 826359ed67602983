package broker

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The states of a broker as clients see it.
const (
	begins int32 = iota
	serves
	ends
)

// readiness reports the health of b. It stays ready while only some of its
// partitions or directories are offline.
func (b *Broker) readiness() console.Readiness {
	s := metrics.Summarize(b.set.Partitions(), b.time())
	is := console.Readiness{Reasons: []string{}}
	no := func(format string, args ...any) { is.Reasons = append(is.Reasons, fmt.Sprintf(format, args...)) }
	state := b.state.Load()
	switch state {
	case begins:
		no(console.Starting)
	case ends:
		no("the broker is stopping")
	}
	leaderless := b.leaderless()
	if leaderless {
		no("no controller is elected")
	}
	b.eachDir(func(path string, d *storage.Dir) {
		if err := dirError(d); err != nil {
			no("data directory %s is offline: %v", path, err)
			return
		}
		if b.set.Slow(d) {
			no("data directory %s is slow: a flush takes longer than flush-slow", path)
		}
		if mark := b.admission.DiskLevel(d); mark > admission.Normal {
			no("data directory %s has reached %v", path, mark)
		}
	})
	if s.DamagedRanges > 0 {
		no("%d ranges of records are damaged on disk; /recovery lists them", s.DamagedRanges)
	}
	expected := b.partitions()
	if offline := expected - s.InService; offline > 0 {
		no("%d of %d partitions are out of service", offline, expected)
	}
	is.Ready = state == serves && !leaderless && (expected == 0 || s.InService > 0)
	return is
}

// dirError returns why a data directory is offline, nil if it is not. d is nil if
// it could not be opened.
func dirError(d *storage.Dir) error {
	if d == nil {
		return errors.New("it could not be opened at the start")
	}
	return d.Failed()
}

// leaderless reports whether no node is known to lead the metadata.
func (b *Broker) leaderless() bool {
	return b.config.clustered() && b.coord.Status().Leader == raft.Peer{}
}

// partitions returns how many partitions the metadata places on this node.
func (b *Broker) partitions() (n int) {
	for _, d := range b.dirs {
		n += b.Image().Hosted(d.ID())
	}
	return n
}

// offline returns partitions that belong here and are not in service, and why.
func (b *Broker) offline() []console.OfflinePartition {
	all := []console.OfflinePartition{}
	for _, t := range b.Image().Topics() {
		for n, at := range t.States {
			if !at.HasReplica(b.config.Node) {
				continue
			}
			if err := b.replicaFailure(wire.PartitionID{Topic: t.ID, Partition: int32(n)}); err != nil {
				all = append(all, console.OfflinePartition{Topic: t.Name, Partition: int32(n), Why: err.Error()})
			}
		}
	}
	return all
}
