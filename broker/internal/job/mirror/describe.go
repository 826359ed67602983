package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// describeBatch is how many topics one request describes.
const describeBatch = 128

// eachDescribed is each for an f that calls describe. It saves a round trip to the source for each topic,
// but the descriptions may lack their origins.
func (m *remote) eachDescribed(co *task.Coro, topics []wire.TopicMeta, f func(*task.Coro, wire.TopicMeta) error) (err error) {
	if m.kafka != nil {
		return each(co, topics, f)
	}
	for batch := range slices.Chunk(topics, describeBatch) {
		m.descriptions = m.describeAll(co, batch)
		err = cmp.Or(err, each(co, batch, f))
	}
	m.descriptions = nil
	return err
}

// describeAll leaves out what fails, since a request for one topic gives the better error.
func (m *remote) describeAll(co *task.Coro, topics []wire.TopicMeta) map[wire.TopicID]wire.TopicDescription {
	var req wire.DescribeTopicsRequest
	var resp wire.DescribeTopicsResponse
	for _, t := range topics {
		req.Topics = append(req.Topics, t.Name)
	}
	if len(topics) <= maxParallel || m.ask(co, &req, &resp) != nil || resp.Stale {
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

func (m *remote) describe(co *task.Coro, t wire.TopicMeta) (none wire.TopicDescription, _ error) {
	if d, ok := m.descriptions[t.ID]; ok {
		delete(m.descriptions, t.ID) // the caller may change it
		return d, nil
	}
	var resp wire.DescribeTopicsResponse
	if err := m.ask(co, &wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp); err != nil {
		return none, err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].Code != wire.CodeOK || resp.Topics[0].ID != t.ID {
		return none, errNotDescribed
	}
	if resp.Stale {
		m.stale++
	}
	return resp.Topics[0], nil
}
