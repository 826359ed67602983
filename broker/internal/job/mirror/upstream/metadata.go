package upstream

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Metadata returns the named topics, or all.
func (m *Client) Metadata(co *task.Coro, names []string) (topics []wire.TopicMeta, err error) {
	m.NextBroker++ // a broker that is cut off from its cluster has stale metadata
	err = m.TryBrokers(func(addr string) error {
		topics, err = m.MetadataAt(co, addr, names)
		return err
	})
	return topics, err
}

// RecentTopic is Metadata for the topic of one partition. It may return the last result for a second,
// so that a walk through a topic's partitions does not fetch the leaders of all for each.
func (m *Client) RecentTopic(co *task.Coro, name string, id wire.PartitionID) (wire.TopicMeta, error) {
	if t := m.recent; t.ID == id.Topic && int(id.Partition) < len(t.Partitions) && m.Now().Mono < m.recentUntil {
		return t, nil
	}
	topics, err := m.Metadata(co, []string{name})
	if err != nil || len(topics) != 1 {
		return wire.TopicMeta{}, cmp.Or(err, ErrOtherPartitions)
	}
	m.recent, m.recentUntil = topics[0], m.Now().Mono+time.Second
	return m.recent, nil
}

// MetadataAt is Metadata from one broker.
func (m *Client) MetadataAt(co *task.Coro, addr string, names []string) ([]wire.TopicMeta, error) {
	var resp wire.MetadataResponse
	err := m.Call(co, addr, &wire.MetadataRequest{All: names == nil, Topics: names}, &resp)
	if err == nil {
		m.Brokers = resp.Nodes
	}
	return resp.Topics, err
}

// CurrentMetadata is metadata from a broker that has just caught up with its
// controller. Of the requests that need only describe on some topic, a listing of
// its moves is the one that fails otherwise. Kafka has no such request, so
// there it is only the view of another broker.
func (m *Client) CurrentMetadata(co *task.Coro, someTopic string, names []string) (topics []wire.TopicMeta, err error) {
	if m.kafka != nil {
		return m.Metadata(co, names)
	}
	err = m.TryBrokers(func(addr string) error {
		moves := &wire.ListPartitionsRequest{Topic: someTopic, Filter: wire.MovingPartition}
		err := m.Call(co, addr, moves, new(wire.ListPartitionsResponse))
		if err == nil || errors.Is(err, wire.CodeUnknownTopic) {
			topics, err = m.MetadataAt(co, addr, names)
		}
		return err
	})
	return topics, err
}

// OffsetsByTopic holds an offset for each partition of some source topics.
type OffsetsByTopic map[wire.TopicID][]wire.Offset

// Offsets asks the leaders of all partitions of the topics.
func (m *Client) Offsets(
	co *task.Coro, topics []wire.TopicMeta, kind wire.OffsetKind, readCommitted bool,
) (OffsetsByTopic, error) {
	all, names, queries := OffsetsByTopic{}, map[wire.TopicID]string{}, map[string][]wire.OffsetQuery{}
	for _, t := range topics {
		all[t.ID], names[t.ID] = make([]wire.Offset, len(t.Partitions)), t.Name
		for n, p := range t.Partitions {
			addr := m.Addr(p.Leader)
			if addr == "" {
				return nil, fmt.Errorf("%s/%d of the source has no leader", t.Name, n)
			}
			queries[addr] = append(queries[addr], wire.OffsetQuery{Topic: t.ID, Partition: int32(n), Epoch: p.Epoch, Kind: kind})
		}
	}
	return all, host.Each(co, slices.Sorted(maps.Keys(queries)), func(co *task.Coro, addr string) error {
		var resp wire.ListOffsetsResponse
		err := m.Call(co, addr, &wire.ListOffsetsRequest{Queries: queries[addr], ReadCommitted: readCommitted}, &resp)
		if err != nil || len(resp.Results) != len(queries[addr]) {
			return cmp.Or(err, ErrOtherPartitions)
		}
		for i, q := range queries[addr] {
			if all[q.Topic][q.Partition] = resp.Results[i].Offset; resp.Results[i].Code != wire.CodeOK {
				err = fmt.Errorf("%s/%d of the source: %w", names[q.Topic], q.Partition, resp.Results[i].Code)
			}
		}
		return err
	})
}

// DeniesReading finds out by a fetch that returns no records.
func (m *Client) DeniesReading(co *task.Coro, t wire.TopicMeta) (bool, error) {
	if len(t.Partitions) == 0 || m.Addr(t.Partitions[0].Leader) == "" {
		return false, errors.New("partition 0 of the source has no leader")
	}
	p, resp := t.Partitions[0], new(wire.MirrorFetchResponse)
	req := &wire.MirrorFetchRequest{MaxBytes: 1, Registers: true, Partitions: []wire.FetchPartition{{Topic: t.ID, Offset: -1, Epoch: p.Epoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}}}
	frame, err := m.CallBuf(co, Route{m.Addr(p.Leader), AdminRoute}, req, resp)
	if err != nil {
		return false, err
	}
	defer frame.Release()
	results, buf, err := resp.Unpack()
	if err != nil {
		return false, err
	}
	defer buf.Release()
	switch {
	case len(results) != 1:
		return false, ErrOtherPartitions
	case results[0].Code == wire.CodeUnknownTopic: // its rules were not checked
		return false, results[0].Code
	}
	return results[0].Code == wire.CodeDenied, nil
}

// Addr returns "" if the broker is not known to be up.
func (m *Client) Addr(node wire.NodeID) string {
	if i := slices.IndexFunc(m.Brokers, func(n wire.NodeAddr) bool { return n.ID == node }); i >= 0 {
		return m.Brokers[i].Addr
	}
	return ""
}

// describeBatch is how many topics one request describes.
const describeBatch = 128

// EachDescribed is each for an f that calls describe. It saves a round trip to the source for each topic,
// but the descriptions may lack their origins.
func (m *Client) EachDescribed(co *task.Coro, topics []wire.TopicMeta, f func(*task.Coro, wire.TopicMeta) error) (err error) {
	if m.kafka != nil {
		return host.Each(co, topics, f)
	}
	for batch := range slices.Chunk(topics, describeBatch) {
		m.descriptions = m.describeAll(co, batch)
		err = cmp.Or(err, host.Each(co, batch, f))
	}
	m.descriptions = nil
	return err
}

// describeAll leaves out what fails, since a request for one topic gives the better error.
func (m *Client) describeAll(co *task.Coro, topics []wire.TopicMeta) map[wire.TopicID]wire.TopicDescription {
	var req wire.DescribeTopicsRequest
	var resp wire.DescribeTopicsResponse
	for _, t := range topics {
		req.Topics = append(req.Topics, t.Name)
	}
	if len(topics) <= host.MaxParallel || m.Ask(co, &req, &resp) != nil || resp.Stale {
		return nil
	}
	found := map[wire.TopicID]wire.TopicDescription{}
	for _, d := range resp.Topics {
		if d.Code == wire.CodeOK {
			found[d.ID] = d
		}
	}
	return found
}

// Describe fails with ErrNotDescribed if the topic is gone, hidden or has another id.
func (m *Client) Describe(co *task.Coro, t wire.TopicMeta) (none wire.TopicDescription, _ error) {
	if d, ok := m.descriptions[t.ID]; ok {
		delete(m.descriptions, t.ID) // the caller may change it
		return d, nil
	}
	var resp wire.DescribeTopicsResponse
	if err := m.Ask(co, &wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp); err != nil {
		return none, err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].Code != wire.CodeOK || resp.Topics[0].ID != t.ID {
		return none, ErrNotDescribed
	}
	if resp.Stale {
		m.StaleDescriptions++
	}
	return resp.Topics[0], nil
}

// IsDelayTopic reports whether a source topic is a delay topic. Those are not copied:
// the copy would deliver again what the source has delivered.
func IsDelayTopic(settings []wire.Setting) bool { return DelayTarget(settings) != "" }

// DelayTarget returns the delay.target among settings, or "".
func DelayTarget(settings []wire.Setting) string {
	for _, s := range settings {
		if s.Key == "delay.target" && s.Value != "none" {
			return s.Value
		}
	}
	return ""
}
