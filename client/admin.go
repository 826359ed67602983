package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// TopicSpec describes a topic to create.
type TopicSpec struct {
	Name        string
	Partitions  int32          // at least 1; 0 is 1
	Replication int16          // 0: the cluster's default
	Settings    []wire.Setting // what is not named takes the cluster's default

	// Placement names the replicas of each partition, the preferred leader first. Without it
	// the controller chooses.
	Placement [][]wire.NodeID

	// ValidateOnly checks the request without creating the topic.
	ValidateOnly bool
}

// newRequest identifies an admin request, so that its repetition after a lost
// answer is recognised and gets the first one's answer.
func newRequest() (u wire.UUID) {
	rand.Read(u[:]) // never fails
	return u
}

// perPartition is how much longer than other calls one that makes a topic may
// take for each of its partitions, whose files have to be durable.
const perPartition = 10 * time.Millisecond

// CreateTopic creates a topic and returns its id. Errors include INVALID_NAME,
// INVALID_SETTING and TOPIC_EXISTS. After one that wraps ErrUnanswered, use
// ListTopics to see whether the topic exists.
func (c *Client) CreateTopic(ctx context.Context, s TopicSpec) (wire.TopicID, error) {
	ctx, cancel := c.boundedBy(ctx, c.o.RequestTimeout+time.Duration(max(s.Partitions, 1))*perPartition)
	defer cancel()
	req := wire.CreateTopicRequest{Request: newRequest(), Name: s.Name, Partitions: max(s.Partitions, 1),
		Replication: s.Replication, Settings: s.Settings, ValidateOnly: s.ValidateOnly, Placement: s.Placement}
	var resp wire.CreateTopicResponse
	if err := c.meta.askController(ctx, &req, &resp); err != nil {
		return 0, fmt.Errorf("create topic %q: %w", s.Name, err)
	}
	return resp.ID, nil
}

// DeleteTopic deletes a topic by id, so a newer topic of the same name is safe.
// An unknown id fails with TOPIC_RECREATED or UNKNOWN_TOPIC. After an error that
// wraps ErrUnanswered, the deletion may still happen.
func (c *Client) DeleteTopic(ctx context.Context, id wire.TopicID) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	req := wire.DeleteTopicRequest{Request: newRequest(), ID: id}
	var resp wire.DeleteTopicResponse
	if err := c.meta.askController(ctx, &req, &resp); err != nil {
		return fmt.Errorf("delete topic with id %d: %w", id, err)
	}
	return nil
}

// DescribeTopics describes the named topics, in the order given, or all
// topics if none is named. A topic that does not exist comes back with Code
// UNKNOWN_TOPIC.
func (c *Client) DescribeTopics(ctx context.Context, names ...string) ([]wire.TopicDescription, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	req := wire.DescribeTopicsRequest{Topics: names}
	var resp wire.DescribeTopicsResponse
	if err := c.meta.ask(ctx, &req, &resp); err != nil {
		return nil, fmt.Errorf("describe topics: %w", err)
	}
	if resp.Stale {
		if current, err := c.meta.describeCurrent(ctx, &req); err == nil {
			return current, nil
		}
	}
	return resp.Topics, nil
}

// ListTopics lists all topics with ids, partitions and leaders, sorted by
// name.
func (c *Client) ListTopics(ctx context.Context) ([]wire.TopicMeta, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	resp, err := c.meta.fetch(ctx, &wire.MetadataRequest{All: true}, false)
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	return resp.Topics, nil
}

// Recovery returns the lines of the recovery report of the first server that
// responds: what its last start found on its disks.
func (c *Client) Recovery(ctx context.Context) ([]string, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	var resp wire.RecoveryResponse
	if err := c.meta.ask(ctx, &wire.RecoveryRequest{}, &resp); err != nil {
		return nil, fmt.Errorf("recovery report: %w", err)
	}
	return resp.Lines, nil
}

// Partitions returns how many partitions a topic has.
func (c *Client) Partitions(ctx context.Context, name string) (int32, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(ctx, name, false)
	if err != nil {
		return 0, err
	}
	return int32(len(t.parts)), nil
}

// Found is the result of an offset lookup in one partition.
type Found struct {
	Partition int32
	Offset    wire.Offset // -1 if no record matches
	Time      int64       // the found record's time on the requested clock, in ms; or -1
	Epoch     wire.Epoch  // the current leader epoch, or -1; do not pass it to AtEpoch
}

// Offset looks up one position of a partition. A position by time that no
// visible record has reached, or Greatest of an empty partition, gives offset
// -1.
func (c *Client) Offset(ctx context.Context, name string, partition int32, at Position) (Found, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	found, _, err := c.lookup(ctx, name, partition, at, 0)
	return found, err
}

// Offsets looks up one position in each partition of a topic, in order of
// partitions.
func (c *Client) Offsets(ctx context.Context, name string, at Position) ([]Found, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	t, err := c.meta.topic(ctx, name, false)
	if err != nil {
		return nil, err
	}
	all := make([]Found, len(t.parts))
	err = task.Limited(len(all), maxLookups, func(p int) (err error) {
		all[p], _, err = c.lookup(ctx, name, int32(p), at, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// lookup finds a position at the leader of a partition and says of which
// topic, by id, that holds. With want not 0 the topic must have that id.
func (c *Client) lookup(ctx context.Context, name string, partition int32, at Position, want wire.TopicID) (f Found, id wire.TopicID, err error) {
	err = c.onLeader(ctx, name, partition, want, func(conn *rpc.Conn, t *topic) error {
		id = t.id
		f = Found{Partition: partition, Offset: wire.Offset(at.n), Time: -1, Epoch: wire.NoEpoch}
		if at.kind == exactly {
			return nil
		}
		req := wire.ListOffsetsRequest{ReadCommitted: at.stable, Queries: []wire.OffsetQuery{at.query(t.id, partition, t.parts[partition].epoch)}}
		var resp wire.ListOffsetsResponse
		if err := conn.Do(ctx, &req, &resp); err != nil {
			return err
		}
		if len(resp.Results) != 1 {
			return fmt.Errorf("%d results for one query: %w", len(resp.Results), wire.ErrCorrupt)
		}
		r := resp.Results[0]
		if r.Code == wire.CodeCorrupt && r.Offset >= 0 {
			return wire.Errorf(r.Code, "the search met damaged or malformed records at offsets %d to %d; reading can resume at offset %d", r.Offset, r.Time-1, r.Time)
		}
		if r.Code != wire.CodeOK {
			return r.Code
		}
		f.Offset, f.Time, f.Epoch = r.Offset, r.Time, r.Epoch
		return nil
	})
	if err != nil {
		return Found{}, 0, fmt.Errorf("look up %s of %s/%d: %w", at, name, partition, err)
	}
	return f, id, nil
}

// Trim deletes the records of a partition below the offset before. It returns
// the new start offset, which may already have been higher. An offset above the
// high watermark fails with OUT_OF_RANGE.
func (c *Client) Trim(ctx context.Context, name string, partition int32, before wire.Offset) (start wire.Offset, err error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	ctx, change := beginChange(ctx, wire.APITrim)
	var pinned wire.TopicID // a repetition must not hit another topic of that name
	err = c.onLeader(ctx, name, partition, 0, func(conn *rpc.Conn, t *topic) error {
		if pinned != 0 && pinned != t.id {
			return wire.Errorf(wire.CodeTopicRecreated, "topic %q was deleted and created again", name)
		}
		pinned = t.id
		req := wire.TrimRequest{Topic: t.id, Partition: partition, Before: before}
		var resp wire.TrimResponse
		if err := attemptOn(ctx, conn, &req, &resp); err != nil {
			return err
		}
		start = resp.Start
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("trim %s/%d before %d: %w", name, partition, before, change.outcome(err))
	}
	return start, nil
}

// onLeader runs f with a connection to the leader of a partition, again after
// fresh metadata when f learns that it talked to the wrong one. If the topic
// turns out to be another one than cached, that is found out first, unless the
// caller wants the one with this id.
func (c *Client) onLeader(ctx context.Context, name string, partition int32, want wire.TopicID, f func(*rpc.Conn, *topic) error) error {
	fresh := false
	return c.retry(ctx, func(ctx context.Context) error {
		if fresh {
			if err := c.meta.poll(ctx, name); err != nil {
				return err
			}
		}
		t, err := c.meta.topic(ctx, name, false)
		if err == nil && int(partition) >= len(t.parts) { // it may have been added
			t, err = c.meta.topic(ctx, name, true)
		}
		switch {
		case err != nil && wire.CodeOf(err) == wire.CodeUnknownTopic:
			return retry.Final(err) // just asked: waiting would not bring it about
		case err != nil:
			return err
		case want != 0 && t.id != want:
			return wire.Errorf(wire.CodeTopicRecreated, "topic %q had id %d, now %d", name, want, t.id)
		case partition < 0 || int(partition) >= len(t.parts):
			return retry.Final(wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d", name, len(t.parts)-1))
		}
		stale := !fresh
		fresh = true
		addr, ok := c.meta.addr(t.parts[partition].leader)
		if !ok {
			return wire.Errorf(wire.CodeOffline, "%s/%d has no leader now", name, partition)
		}
		defer c.watch(ctx, addr, 0, func(ctx context.Context) bool {
			return c.meta.poll(ctx, name) == nil && c.meta.cached(name).leader(partition) != t.leader(partition)
		})()
		conn, err := c.conns.get(ctx, addr)
		if err == nil {
			err = f(conn, t)
		}
		if stale && want == 0 && wire.CodeOf(err) == wire.CodeTopicRecreated {
			return wire.CodeUnknownTopic // ask for its new id
		}
		return err
	})
}
