// Package seek reads the positions that users write, and moves a group's offsets to them.
// The commands and the HTTP API share it.
package seek

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxLookups bounds the targets that Plan locates at once.
const maxLookups = 32

// ParseTarget reads the position of a seek: a window without an end.
func ParseTarget(s string, now time.Time) (Place, error) {
	s = strings.TrimSpace(s)
	if strings.EqualFold(s, "now") {
		s = "now"
	}
	w, err := ParseWindow(s, now)
	if err == nil && w.To.Kind != Never {
		err = fmt.Errorf("%q is a range, not one position", s)
	}
	return w.From, err
}

// A Target is a place in one partition.
type Target struct {
	Topic     string
	Partition int32
	Place     Place
}

// Locate returns the target's offset. One outside the partition is clamped to its nearer end.
func (t Target) Locate(ctx context.Context, c *client.Client, by client.Clock) (_ wire.Offset, clamped bool, _ error) {
	position, err := t.Place.resolve(ctx, c, t.Topic, t.Partition, by)
	lookUp := func(at client.Position) wire.Offset {
		var found client.Found
		if err == nil {
			found, err = c.Offset(ctx, t.Topic, t.Partition, at)
		}
		return found.Offset
	}
	// In this order, a log that grows meanwhile does not put the offset outside it.
	start, offset, end := lookUp(client.Start()), lookUp(position), lookUp(client.End())
	if offset < 0 { // no record has reached that time
		offset = end
	}
	return min(max(offset, start), end), offset < start || offset > end, err
}

// A Move is the change of one offset. From is -1 if there was none.
type Move struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"`
	Clamped   bool        `json:"clamped"`
}

// Plan returns a move for each target, and changes nothing. The partitions must exist.
func Plan(ctx context.Context, c *client.Client, group string, targets []Target, by client.Clock) ([]Move, error) {
	var moves []Move
	var current []client.GroupOffset
	var err error
	for i, t := range targets {
		if i == 0 || t.Topic != targets[i-1].Topic {
			if current, err = c.GroupOffsets(ctx, group, t.Topic); err != nil {
				return nil, err
			}
		}
		m := Move{Topic: t.Topic, Partition: t.Partition, From: -1}
		if int(t.Partition) < len(current) {
			m.From = current[t.Partition].Offset
		}
		moves = append(moves, m)
	}
	err = task.Limited(len(moves), maxLookups, func(i int) (err error) {
		moves[i].To, moves[i].Clamped, err = targets[i].Locate(ctx, c, by)
		return err
	})
	if err != nil {
		return nil, err
	}
	return moves, nil
}

// Apply makes all the moves at once. The group must have no members.
func Apply(ctx context.Context, c *client.Client, group string, moves []Move) error {
	offsets := make([]client.GroupOffset, len(moves))
	for i, m := range moves {
		offsets[i].Topic, offsets[i].Partition, offsets[i].Offset = m.Topic, m.Partition, m.To
	}
	return c.SetGroupOffsets(ctx, group, offsets...)
}

// GroupTopics returns either the retry topics of a group or its other topics,
// which are those that a seek moves by default.
func GroupTopics(d *wire.GroupDescription, retry bool) (topics []string) {
	for i, p := range d.Partitions {
		if (i == 0 || p.Topic != d.Partitions[i-1].Topic) && wire.IsRetryTopic(p.Topic) == retry {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// ShareWarning says what a seek does to a share group beyond its moves.
const ShareWarning = "A share group also forgets its delivery counts and back-offs, and gets every record " +
	"from the new offset on, including those that it has finished."
