package upstream

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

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
