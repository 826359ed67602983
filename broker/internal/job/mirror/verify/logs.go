package verify

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// LocalLog reads from a partition's leader in this cluster.
func LocalLog(co *task.Coro, h *host.Host, id wire.PartitionID) Log {
	return func(from wire.Offset, maxBytes uint32) (wire.FetchResult, error) {
		state := h.Image().Partition(id)
		if state == nil || state.Leader == wire.NoNode {
			return wire.FetchResult{}, errors.New("the partition has no leader in this cluster")
		}
		req, resp := logRequest(id, state.LeaderEpoch, from, maxBytes), new(wire.FetchResponse)
		return served(task.Await(co, func(done func(wire.FetchResult, error)) {
			h.Net.Call(state.Leader, peer.Service, req, resp, func(err error) { done(soleResult(resp, err)) })
		}))
	}
}

// SourceLog reads from a partition's leader in a Teralog source.
func SourceLog(co *task.Coro, source *upstream.Client, t wire.TopicMeta, partition int32) Log {
	return func(from wire.Offset, maxBytes uint32) (wire.FetchResult, error) {
		if int(partition) >= len(t.Partitions) {
			return wire.FetchResult{}, upstream.ErrSourceGone
		}
		p, resp := t.Partitions[partition], new(wire.FetchResponse)
		to := upstream.Route{Addr: source.Addr(p.Leader), Number: upstream.CheckRoute}
		if to.Addr == "" {
			return wire.FetchResult{}, errors.New("the source partition has no leader")
		}
		buf, err := source.CallBuf(co, to, logRequest(wire.PartitionID{Topic: t.ID, Partition: partition}, p.Epoch, from, maxBytes), resp)
		if buf != nil {
			defer buf.Release()
		}
		return served(soleResult(resp, err))
	}
}

// FindForks calls FindFork for each partition that has a limit. source must be current metadata.
func FindForks(co *task.Coro, in *upstream.Instance, local wire.TopicID, source wire.TopicMeta, limits []wire.Offset) ([]Fork, error) {
	forks, ids := make([]Fork, len(limits)), make([]wire.PartitionID, len(limits))
	for n := range ids {
		ids[n] = wire.PartitionID{Topic: local, Partition: int32(n)}
	}
	return forks, host.Each(co, ids, func(co *task.Coro, id wire.PartitionID) (err error) {
		n := id.Partition
		if limits[n] > 0 {
			forks[n], err = FindFork(LocalLog(co, in.Host, id), SourceLog(co, in.Upstream, source, n), limits[n])
		}
		return host.About(fmt.Sprintf("compare partition %d with the source", n), err)
	})
}

// CopyForks compares all of a copy with its source.
func CopyForks(co *task.Coro, in *upstream.Instance, l meta.Link) (wire.TopicMeta, []Fork, error) {
	source, err := CurrentTopic(co, in.Upstream, l.Topic.Name, l.Source)
	if err != nil {
		return source, nil, err
	}
	limits := slices.Repeat([]wire.Offset{math.MaxInt64}, len(l.Topic.States))
	forks, err := FindForks(co, in, l.Topic.ID, source, limits)
	return source, forks, err
}

// CurrentTopic returns a source topic's leaders as its controller knows them. A deposed one shows an old log.
func CurrentTopic(co *task.Coro, source *upstream.Client, name string, id wire.TopicID) (t wire.TopicMeta, _ error) {
	switch topics, err := source.CurrentMetadata(co, name, []string{name}); {
	case err != nil || len(topics) != 1:
		return t, cmp.Or(err, upstream.ErrOtherPartitions)
	case topics[0].Code != wire.CodeOK:
		return t, fmt.Errorf("source: %w", topics[0].Code)
	case topics[0].ID != id:
		return t, upstream.ErrRecreated
	default:
		return topics[0], nil
	}
}

// ReadLocal returns a page of batches, committed or not, from a partition's leader in this cluster.
func ReadLocal(co *task.Coro, h *host.Host, id wire.PartitionID, from wire.Offset) ([]byte, error) {
	result, err := LocalLog(co, h, id)(from, pageBytes)
	if err == nil && result.Code != wire.CodeOK {
		err = result.Code
	}
	return result.Data, err
}

func logRequest(id wire.PartitionID, epoch wire.Epoch, from wire.Offset, maxBytes uint32) *wire.FetchRequest {
	at := wire.FetchPartition{Topic: id.Topic, Partition: id.Partition, Offset: from, Epoch: epoch, LastEpoch: wire.NoEpoch, MaxBytes: maxBytes}
	return &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: maxBytes, MinBytes: 1, MaxWaitMillis: 500, Partitions: []wire.FetchPartition{at}}
}

// served turns the codes that say nothing about the log into errors.
func served(r wire.FetchResult, err error) (wire.FetchResult, error) {
	if err == nil && r.Code != wire.CodeOK && r.Code != wire.CodeOutOfRange && r.Code != wire.CodeCorrupt {
		err = r.Code
	}
	return r, err
}
