// Package seek reads the positions that users write, and moves a group's offsets to them.
// The commands and the HTTP API share it.
package seek

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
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

// maxClockSkew is how far the clock that gave a time may be ahead of ours.
const maxClockSkew = time.Minute

// CheckPast refuses a time in the future, given in milliseconds since the epoch. As a position
// it lies after every record, and it mostly comes from a wrong time zone or unit.
func CheckPast(millis int64, now time.Time) error {
	if millis <= now.Add(maxClockSkew).UnixMilli() {
		return nil
	}
	return wire.Errorf(wire.CodeOutOfRange, "%s is in the future; for the position after all records, write end",
		time.UnixMilli(millis).UTC().Format(time.RFC3339))
}

// TimeHint returns the end of a sentence that refuses an offset, if that may be a Unix time.
func TimeHint(offset int64) string {
	if offset < 1e9 {
		return ""
	}
	return fmt.Sprintf("; write a Unix time as @%d", offset)
}

// A Move is the change of one offset. From is -1 if there was none.
type Move struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"`
	Clamped   bool        `json:"clamped"` // To is the partition's nearer bound instead of the position
}

// Totals returns how many offsets the moves repeat and skip.
func Totals(moves []Move) (repeats, skips wire.Offset) {
	for _, m := range moves {
		if m.From >= 0 {
			repeats, skips = repeats+max(m.From-m.To, 0), skips+max(m.To-m.From, 0)
		}
	}
	return repeats, skips
}

// Plan returns a move for each target, and changes nothing. The partitions must exist.
// It refuses impossible targets with OUT_OF_RANGE. It counts only committed records,
// so that a group gets the newest N whatever its isolation.
func Plan(ctx context.Context, c *client.Client, group string, targets []Target, by client.Clock, now time.Time) ([]Move, error) {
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
	finder := NewFinder(c, by, true)
	defer finder.Close()
	found := make([]Location, len(targets))
	err = task.Limited(len(targets), maxLookups, func(i int) (err error) {
		found[i], err = finder.Locate(ctx, targets[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, l := range found {
		moves[i].To = l.Nearest()
		moves[i].Clamped = l.Offset < l.Start || l.Offset > l.End && targets[i].Place.Kind != AtTime
	}
	return moves, checkPossible(targets, found, now)
}

// checkPossible refuses targets beyond the end, where a seek would skip every unread record.
// An offset must lie within its partition. A count or a future time needs only one partition
// to have it, since others may be short or idle.
func checkPossible(targets []Target, found []Location, now time.Time) error {
	reached := false
	for i, t := range targets {
		within := found[i].Offset <= found[i].End
		if t.Place.Kind == AtOffset && !within {
			return wire.Errorf(wire.CodeOutOfRange, "%s/%d ends at offset %d, before %d%s", t.Topic, t.Partition, found[i].End, t.Place.N, TimeHint(t.Place.N))
		}
		reached = reached || within
	}
	switch {
	case reached || len(targets) == 0:
		return nil
	case targets[0].Place.Kind == AtTime:
		return CheckPast(targets[0].Place.N, now)
	}
	return wire.Errorf(wire.CodeOutOfRange, "every selected partition has fewer than %d records", targets[0].Place.N)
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
