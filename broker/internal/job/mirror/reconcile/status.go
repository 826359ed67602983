package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Gather asks the leaders for their progress under this version of the record.
func Gather(co *task.Coro, s *host.Host, image *coord.Image, rec meta.Record) wire.MirrorStatus {
	status := wire.MirrorStatus{Spec: rec.MirrorSpec, State: rec.State, Version: rec.Version, SourceCluster: rec.SourceCluster, Forced: rec.Forced, Error: rec.Failure}
	status.Spec.Access.Password, status.Spec.Access.Key = "", ""
	index, nodes := map[wire.PartitionID]int{}, []wire.NodeID{s.Controller()}
	for _, l := range meta.LinksOf(image, rec.Name) {
		for n, state := range l.Topic.States {
			p := l.UnknownProgress(n)
			if n < len(l.Forks) {
				p.End, p.Forked = l.Forks[n], true
			} else if l.Promoted() {
				break // added since
			} else if index[p.ID], nodes = len(status.Partitions), append(nodes, state.Leader); state.Leader == wire.NoNode {
				p.Error = "the partition has no leader in this cluster"
			}
			status.Partitions = append(status.Partitions, p)
		}
	}
	checkpointer := wire.NoNode
	if !rec.TakesCuts() {
		status.Cut = meta.RecoveredCut(image, rec)
	} else {
		status.Cut.Error = checkpoint.ErrUnreported.Error()
		if store := image.Partition(meta.StorePartition); store != nil {
			checkpointer, nodes = store.Leader, append(nodes, store.Leader)
		}
	}
	slices.Sort(nodes)
	nodes = slices.DeleteFunc(slices.Compact(nodes), func(n wire.NodeID) bool { return n == wire.NoNode })
	host.Each(co, nodes, func(co *task.Coro, node wire.NodeID) error {
		var resp wire.DescribeMirrorsResponse
		err := s.CallPeer(co, node, &wire.DescribeMirrorsRequest{Name: rec.Name}, &resp)
		if err != nil || len(resp.Mirrors) == 0 || resp.Mirrors[0].Version != rec.Version {
			return nil // the figures of a silent broker stay unknown
		}
		status.Error = cmp.Or(status.Error, resp.Mirrors[0].Error)
		if node == checkpointer {
			status.Cut = resp.Mirrors[0].Cut
		}
		for _, p := range resp.Mirrors[0].Partitions {
			if i, ok := index[p.ID]; ok && image.Partition(p.ID).Leader == node {
				status.Partitions[i] = p
			}
		}
		return nil
	})
	if rec.Recovers() {
		status.Error = cmp.Or(status.Error, status.Cut.Error)
	}
	rec.MarkFailed(status.Partitions)
	return status
}

func (r *round) observe(co *task.Coro) error {
	image := r.Image()
	r.links = meta.LinksOf(image, r.Name)
	r.status = Gather(co, r.Host, image, r.Record)
	return nil
}

// progressOf returns the observed partitions of a topic.
func (r *round) progressOf(topic string) []wire.MirrorPartition {
	all := r.status.Partitions
	from, _ := slices.BinarySearchFunc(all, topic, func(p wire.MirrorPartition, name string) int { return cmp.Compare(p.Topic, name) })
	to := from
	for to < len(all) && all[to].Topic == topic {
		to++
	}
	return all[from:to]
}

// recordFailures stops the topics with a fatal error, and the mirror if it has no others.
func (r *round) recordFailures(co *task.Coro) error {
	next := r.Record
	next.FailedCopies, next.Failure = nil, ""
	var news []string
	for _, p := range r.status.Partitions {
		if !p.Fatal || next.FailureOf(p.ID) != nil {
			continue
		}
		text := fmt.Sprintf("%s/%d: %s; %s", p.Topic, p.ID.Partition, p.Error, r.remedy(failures.Parse(p.Error).Kind))
		if next.FailedCopies = append(next.FailedCopies, meta.FailedCopy{ID: p.ID.Topic, Partition: p.ID.Partition, Reason: fmt.Sprintf("%.160s", p.Error)}); next.Failure == "" {
			next.Failure = text
		}
		if r.FailureOf(p.ID) == nil && len(news) < meta.MaxFailedTopics {
			news = append(news, text)
		}
	}
	units, unit := len(r.links), "topics"
	if r.FromKafka() {
		units, unit = r.PartitionCount, "partitions"
	}
	switch n := len(next.FailedCopies); {
	case len(news) == 0 && n == len(r.FailedCopies) && (n == 0 || r.Failure != ""):
		return nil
	case n > meta.MaxFailedTopics || n > 0 && n == units:
		next = next.Halted()
	case n > 1:
		next.Failure += fmt.Sprintf(" (%d %s have failed)", n, unit)
	}
	return r.store(co, next, wire.MirrorFailed, news...)
}

// remedy tells the operator how to continue a copy that has stopped.
func (r *round) remedy(kind failures.Kind) string {
	switch {
	case kind == failures.Diverged && !r.FromKafka():
		return fmt.Sprintf("this may be the only copy of those records; `teralog mirror resume %s --rewind` moves them to quarantine and continues", r.Name)
	case kind == failures.BadRecords:
		return "`teralog mirror accept-gaps` leaves out only the records that cannot be stored"
	case kind.Unstorable():
		return "resume the mirror once the source has deleted that batch"
	}
	return "to copy the topic afresh, delete it in this cluster and resume the mirror"
}
