package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var errLettersLater = wire.Errorf(wire.CodeConflict, "the search for copies has yet to discard the dead letters")

// apply stores an erasure for the local topics. A writable topic's dead letters follow the search
// for copies, since a queue lets a key go on after a discard, and not when its letter just vanishes.
func (f *erasureFollower) apply(co *task.Coro, e wire.MirroredErasure) error {
	h, _ := erased.Find(f.Image(), e.ID)
	var later error
	e.Parts = slices.DeleteFunc(slices.Clone(e.Parts), func(p wire.MirroredPart) bool {
		l, linked := f.links[erased.PartOf(coord.Item{Value: p.Data}).Partition.Topic]
		waits := linked && l.Promoted() && wire.IsDeadLetterTopic(l.Topic.Name) && h.Phase < erased.Swept
		if waits {
			later = errLettersLater
		}
		return waits
	})
	return cmp.Or(f.store(co, e), later)
}

func (f *erasureFollower) store(co *task.Coro, e wire.MirroredErasure) error {
	if !erased.ValidID(e.ID) || len(e.Topics) == 0 || len(e.User)+len(e.Reference) > coord.MaxKeyBytes {
		return errors.New("the source has sent a malformed erasure")
	}
	known := map[wire.PartitionID][]wire.ErasedRecord{}
	for p := range erased.Parts(f.Image(), e.ID) {
		if !p.Older {
			known[p.Partition] = append(known[p.Partition], p.Records()...)
		}
	}
	for id, records := range known {
		known[id] = wire.SortErased(records)
	}
	var parts []erased.Part
	for _, p := range e.Parts {
		some, err := f.localParts(co, erased.PartOf(coord.Item{Key: e.ID, Value: p.Data}), known)
		if err != nil {
			return err
		}
		parts = append(parts, some...)
	}
	if err := f.Confirm(co); err != nil {
		return err
	}
	image := f.Image()
	h, exists := erased.Find(image, e.ID)
	if !exists {
		h = erased.Header{ID: e.ID, User: e.User, Reference: e.Reference, Created: e.Created, Urgent: e.Urgent}
	}
	topics := slices.Compact(slices.Sorted(slices.Values(slices.Concat(h.Topics, e.Topics))))
	ops := erased.AddOps(image, parts)
	mayReceiveCopies := !e.Final && !f.Ended() && h.Awaits == "" // as in a failback, when this cluster knows the erasure already
	if len(ops) == 0 && len(topics) == len(h.Topics) && !mayReceiveCopies {
		return nil
	}
	h.Topics, h.Phase = topics, erased.Submitted
	if !f.Ended() {
		h.Awaits = f.Name
	}
	if err := f.Erasures().MakeSpace(image, h.ID); err != nil {
		return err
	}
	// The header comes first, so that a failure leaves no part of an erasure that counts as finished.
	return f.put(co, append([]coord.Op{h.Op()}, ops...))
}

// localParts returns what a part of the source means for its copy, unless that is stored already.
func (f *erasureFollower) localParts(co *task.Coro, p erased.Part, known map[wire.PartitionID][]wire.ErasedRecord) ([]erased.Part, error) {
	l, linked := f.links[p.Partition.Topic]
	n, records := p.Partition.Partition, wire.SortErased(p.Records())
	if !linked || mem.Mutant("mirror confirms an erasure without applying it") || n < 0 || l.Promoted() && int(n) >= len(l.Forks) {
		return nil, nil
	}
	like := erased.Part{Erasure: p.Erasure, Partition: wire.PartitionID{Topic: l.Topic.ID, Partition: n}, Topic: l.Topic.Name, CompactTo: p.CompactTo, Older: p.Older}
	if f.Image().Partition(like.Partition) == nil {
		if f.isOrphan(l) {
			return nil, nil
		}
		return nil, fmt.Errorf("%s/%d has no copy yet", l.Topic.Name, n)
	}
	for i := range records.Within(-1, 0) { // delayed records come first
		records[i].Batch -= delay.MoveShift
	}
	if len(records) == 0 && like.CompactTo == 0 {
		return nil, nil
	}
	parts := erased.NewParts(like, records)
	isNew := func(r wire.ErasedRecord) bool { return !wire.ErasedRecords(known[like.Partition]).Has(r) }
	if len(erased.AddOps(f.Image(), parts)) == 0 || len(records) > 0 && !slices.ContainsFunc(records, isNew) { // a failback returns them in other parts
		return nil, nil
	}
	switch {
	case l.Promoted(): // the logs share only what precedes the fork
		like.CompactTo = min(like.CompactTo, l.Forks[n])
		if records = records.Within(0, l.Forks[n]); len(records) == 0 && like.CompactTo == 0 {
			return nil, nil
		}
		return erased.NewParts(like, records), nil
	case like.CompactTo > 0 && !f.isOrphan(l) && f.FailureOf(like.Partition) == nil:
		older, err := verify.Superseded(co, f.Instance, l, n, records.Stored(), p.CompactTo)
		if err != nil || len(older) == 0 {
			return parts, err
		}
		like.Older = true
		return append(erased.NewParts(like, older), parts...), nil
	}
	return parts, nil
}

const orphanDetail = "it has stopped or is in the trash, or the source has deleted the topic, so it may have older values and records that were not found, " +
	"and keeps the delayed records of its last cut; delete it for good"

func namesOrphan(s wire.ErasureStatement) bool { return s.Detail == orphanDetail }

// isOrphan reports whether a copy no longer follows its source, and cannot be compared with it.
func (f *erasureFollower) isOrphan(l meta.Link) bool {
	return l.Topic.Trashed() || slices.Contains(f.deleted, l.Source)
}

// nameOrphans returns the operations that name such copies, and those that have stopped, in the receipts of the pending erasures.
// One keeps older values, its last cut's delayed records, and records that the source could not search.
func (f *erasureFollower) nameOrphans() (ops []coord.Op) {
	image := f.Image()
	for _, source := range slices.Sorted(maps.Keys(f.links)) {
		l := f.links[source]
		if !f.isOrphan(l) && f.FailureOf(wire.PartitionID{Topic: l.Topic.ID}) == nil {
			continue
		}
		name := l.Topic.Name
		origins := append(ownership.LineageOf([]string{name}).Origins(name), name)
		note := wire.ErasureStatement{State: wire.ErasureRemains, Subject: erased.CopySubject(name), Detail: orphanDetail}
		for _, id := range slices.Sorted(maps.Keys(f.pending)) {
			h, _ := erased.Find(image, id)
			concerned := slices.ContainsFunc(h.Topics, func(t string) bool { return slices.Contains(origins, t) })
			for p := range erased.Open(image, id) { // the topic may have been restored under another name
				concerned = concerned || p.Partition.Topic == l.Topic.ID && p.CompactTo > 0
			}
			if _, stored := erased.Note(image, id, note.Subject); stored.Version == 0 && concerned {
				ops = append(ops, erased.NoteOp(id, note))
			}
		}
	}
	return ops
}
