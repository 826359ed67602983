package verify

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// LocalLog reads from a partition's leader in this cluster.
func LocalLog(co *task.Coro, h *host.Host, id wire.PartitionID) Log {
	return func(from wire.Offset, maxBytes uint32) (wire.FetchResult, error) {
		return served(fetchLocal(co, h, logRequest(id, from, maxBytes)))
	}
}

// fetchLocal sends a fetch of one partition to its leader in this cluster. It sets the leader epoch.
func fetchLocal(co *task.Coro, h *host.Host, req *wire.FetchRequest) (wire.FetchResult, error) {
	at, resp := &req.Partitions[0], new(wire.FetchResponse)
	state := h.Image().Partition(wire.PartitionID{Topic: at.Topic, Partition: at.Partition})
	if state == nil || state.Leader == wire.NoNode {
		return wire.FetchResult{}, errors.New("the partition has no leader in this cluster")
	}
	at.Epoch = state.LeaderEpoch
	return task.Await(co, func(done func(wire.FetchResult, error)) {
		h.Net.Call(state.Leader, peernet.Service, req, resp, func(err error) { done(soleResult(resp, err)) })
	})
}

// fetchSource is fetchLocal for a topic of a Teralog source.
func fetchSource(co *task.Coro, source *upstream.Client, t wire.TopicMeta, req *wire.FetchRequest) (wire.FetchResult, error) {
	at, resp := &req.Partitions[0], new(wire.FetchResponse)
	if int(at.Partition) >= len(t.Partitions) {
		return wire.FetchResult{}, upstream.ErrSourceGone
	}
	to := upstream.Route{Addr: source.Addr(t.Partitions[at.Partition].Leader), Number: upstream.CheckRoute}
	if to.Addr == "" {
		return wire.FetchResult{}, errors.New("the source partition has no leader")
	}
	at.Epoch = t.Partitions[at.Partition].Epoch
	buf, err := source.CallBuf(co, to, req, resp)
	if buf != nil {
		defer buf.Release()
	}
	return soleResult(resp, err)
}

// FindForks calls FindFork for each partition that has a limit. It also returns current metadata of the source's topic.
func FindForks(co *task.Coro, in *upstream.Instance, local wire.TopicID, source wire.TopicMeta, limits []wire.Offset) (wire.TopicMeta, []Fork, error) {
	source, err := CurrentTopic(co, in.Upstream, source.Name, source.ID)
	if err != nil {
		return source, nil, err
	}
	forks, ids := make([]Fork, len(limits)), make([]wire.PartitionID, len(limits))
	for n := range ids {
		ids[n] = wire.PartitionID{Topic: local, Partition: int32(n)}
	}
	return source, forks, host.Each(co, ids, func(co *task.Coro, id wire.PartitionID) (err error) {
		n := id.Partition
		sourceLog := func(from wire.Offset, maxBytes uint32) (wire.FetchResult, error) {
			return served(fetchSource(co, in.Upstream, source, logRequest(wire.PartitionID{Topic: source.ID, Partition: n}, from, maxBytes)))
		}
		if limits[n] > 0 {
			forks[n], err = FindFork(LocalLog(co, in.Host, id), sourceLog, limits[n])
		}
		return host.About(fmt.Sprintf("compare partition %d with the source", n), err)
	})
}

// CopyForks compares all of a copy with its source.
func CopyForks(co *task.Coro, in *upstream.Instance, l meta.Link) (wire.TopicMeta, []Fork, error) {
	limits := slices.Repeat([]wire.Offset{math.MaxInt64}, len(l.Topic.States))
	return FindForks(co, in, l.Topic.ID, wire.TopicMeta{Name: l.Topic.Name, ID: l.Source}, limits)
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

func logRequest(id wire.PartitionID, from wire.Offset, maxBytes uint32) *wire.FetchRequest {
	at := wire.FetchPartition{Topic: id.Topic, Partition: id.Partition, Offset: from, LastEpoch: wire.NoEpoch, MaxBytes: maxBytes}
	return &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: maxBytes, MinBytes: 1, MaxWaitMillis: 500, Partitions: []wire.FetchPartition{at}}
}

// served turns the codes that say nothing about the log into errors.
func served(r wire.FetchResult, err error) (wire.FetchResult, error) {
	if err == nil && r.Code != wire.CodeOK && r.Code != wire.CodeOutOfRange && r.Code != wire.CodeCorrupt {
		err = r.Code
	}
	return r, err
}
