package erasure

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// quarantineNotes names the node's quarantined files that may have records of some parts of one partition.
func (w *replicaWorker) quarantineNotes(image *coord.Image, parts ...erased.Part) (ops []coord.Op, _ error) {
	all, err := w.Purger.Quarantined()
	if err != nil || len(all) == 0 {
		return nil, err
	}
	noted := map[string]bool{}
	for _, p := range parts {
		if noted[p.Erasure] {
			continue
		}
		noted[p.Erasure] = true
		for _, id := range slices.SortedFunc(maps.Keys(all), comparePartitions) {
			t, of := image.TopicByID(id.Topic), p.Topic
			switch {
			case id == p.Partition:
			case t == nil: // it may have had the same name
				of = "a deleted topic"
			case p.Partition == erased.NoPartition && w.concerns(image, p.Erasure, t) && !w.hasPart(image, p.Erasure, id),
				p.Partition.Topic == coord.DelaysTopic && w.concerns(image, p.Erasure, t): // a failback puts delayed records beside their coordinator's log
				of = t.Name
			default:
				continue
			}
			for _, path := range all[id] {
				if t == nil || id == p.Partition || p.Partition == erased.NoPartition || strings.Contains(path, "-delays-") {
					ops = append(ops, erased.NoteOp(p.Erasure, wire.ErasureStatement{State: wire.ErasureRemains, Subject: fmt.Sprintf("%.500s on node %d", path, w.Node.ID()),
						Detail: "quarantined records of " + of + ", which only an operator deletes"}))
				}
			}
		}
	}
	return ops, nil
}

// hasPart reports whether this node has checked a part of an erasure in a partition, and so has named its files there.
func (w *replicaWorker) hasPart(image *coord.Image, erasure string, id wire.PartitionID) bool {
	for p := range erased.Parts(image, erasure) {
		if p.Partition == id && slices.Contains(p.Nodes, w.Node.ID()) {
			return true
		}
	}
	return false
}

// concerns reports whether an erasure names a topic, or may have copies in it.
func (s *Service) concerns(image *coord.Image, id string, t *coord.Topic) bool {
	h, _ := erased.Find(image, id)
	return slices.Contains(h.Topics, t.Name) || slices.Contains(s.Copies(image, h.Topics), t)
}

// checkDeleted names the quarantined files of the open parts whose topics are deleted, since those files outlast them.
func (w *replicaWorker) checkDeleted(image *coord.Image) (ops []coord.Op) {
	party := erased.Broker(w.Node.ID())
	for p := range erased.Open(image, "") {
		x := erased.ProgressOf(image, p)
		if x.State != nil || image.Deleted(p.Partition.Topic) || x.Of(party).Stage == erased.Checked {
			continue
		}
		if notes, err := w.quarantineNotes(image, p); err == nil { // else a later pass repeats it
			ops = slices.Concat(ops, notes, x.ConfirmOps(party, erased.Confirmation{Stage: erased.Checked}))
		}
	}
	return ops
}

// isBlocked reports whether a partition is of a delay topic whose records have nowhere to go.
func isBlocked(image *coord.Image, id wire.PartitionID) bool {
	t := image.TopicByID(id.Topic)
	if t.Config.DelayTarget == "" {
		return false
	}
	target := image.Topic(t.Config.DelayTarget)
	return t.Trashed() || target == nil || target.Config.Mirror != coord.MirrorNone || int(id.Partition) >= len(target.States)
}

// blockedNotes names a blocked delay topic that has not trimmed all that a job was to purge.
func blockedNotes(j job) (ops []coord.Op) {
	for _, p := range j.parts {
		if j.blocked && j.start < p.PurgeTo {
			ops = append(ops, erased.NoteOp(p.Erasure, wire.ErasureStatement{State: wire.ErasureRemains, Subject: p.Topic,
				Detail: "it may have copies, and could not pass its records on; delete it, or erase again once it is empty"}))
		}
	}
	return ops
}
