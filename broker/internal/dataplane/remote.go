package dataplane

import (
	"errors"
	"time"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Remote is tiered storage. No method blocks: one that has to wait for the object
// store returns a pendingRead, so an outage holds up no local read.
type Remote interface {
	Holds(wire.TopicID) bool
	Start(id wire.PartitionID, local wire.Offset) wire.Offset
	End(wire.PartitionID) wire.Offset
	Read(id wire.PartitionID, from, bound wire.Offset, maxBytes int) (batches wire.FileRange, first, next wire.Offset, aborted []wire.AbortedTxn, err error)
	Candidates(id wire.PartitionID, f *wire.Filter, from wire.Offset) (keyindex.Candidates, error)
	ReadCandidate(id wire.PartitionID, f *wire.Filter, from, bound wire.Offset, maxBytes int) (wire.FileRange, []wire.AbortedTxn, error)
	LookAhead(id wire.PartitionID, f *wire.Filter, from, stop wire.Offset)
	FindTime(id wire.PartitionID, c storage.Clock, at int64, bound wire.Offset) (wire.Offset, int64, error)
	FindGreatest(id wire.PartitionID, bound wire.Offset) (wire.Offset, int64, error)
	Trim(p *repl.Partition, before wire.Offset, done func(start wire.Offset, err error))
}

// A pendingRead asks for the call to be repeated once Notify has called back.
type pendingRead interface {
	error
	Notify(func())
}

// minRemoteWait is how long even a fetch without MaxWait waits for a download,
// rather than return nothing although there are records.
const minRemoteWait = time.Second

func (d *Plane) tiered(topic wire.TopicID) bool { return d.Remote != nil && d.Remote.Holds(topic) }

// hasRemoteCopy reports whether err is local damage at an offset that tiered storage holds.
// The other replicas may have deleted that offset, so that no repair can bring it back.
func (d *Plane) hasRemoteCopy(p *repl.Partition, at wire.Offset, err error) bool {
	bad, ok := errors.AsType[*storage.CorruptRange](err)
	if !ok || at >= d.Remote.End(p.ID()) {
		return false
	}
	p.RequestRepair(*bad)
	return true
}

// View returns p's view as clients see it: Start includes tiered storage, and
// Log.Start is where the local log starts.
func (d *Plane) View(p *repl.Partition) *repl.View {
	v := p.View()
	if !d.tiered(p.ID().Topic) {
		return v
	}
	whole := *v
	whole.Start = d.Remote.Start(p.ID(), v.Start)
	return &whole
}

// findRemote is find for an offset that has left the local log.
func (f *Fetch) findRemote(s *span, bound wire.Offset, maxBytes int) error {
	if f.full { // the download might leave the cache before a response has space for it
		return nil
	}
	batches, first, next, aborted, err := f.plane.Remote.Read(f.partitions[s.index].ID(), f.Positions[s.index].Offset, bound, maxBytes)
	if pending, ok := errors.AsType[pendingRead](err); ok {
		f.pending = append(f.pending, pending)
		return nil
	}
	if batches.Len > 0 {
		s.remote, s.aborted, s.First, s.Next = true, aborted, first, next
		s.FileRange = batches
	}
	return err
}

// findTime is storage.View.FindTime over both tiers.
func (d *Plane) findTime(id wire.PartitionID, v *repl.View, c storage.Clock, at int64, bound wire.Offset) (wire.Offset, int64, error) {
	if local := v.Log.Start(); v.Start < local {
		if offset, time, err := d.Remote.FindTime(id, c, at, min(bound, local)); offset >= 0 || err != nil {
			return offset, time, err
		}
	}
	return v.Log.From(v.Start).FindTime(c, at, bound, d.Memory)
}

// findGreatest is storage.View.FindGreatest over both tiers.
func (d *Plane) findGreatest(id wire.PartitionID, v *repl.View, bound wire.Offset) (wire.Offset, int64, error) {
	offset, time, err := v.Log.From(v.Start).FindGreatest(bound, d.Memory)
	if local := v.Log.Start(); v.Start < local && err == nil {
		if o, t, err := d.Remote.FindGreatest(id, min(bound, local)); err != nil || o >= 0 && (offset < 0 || t >= time) {
			return o, t, err
		}
	}
	return offset, time, err
}
