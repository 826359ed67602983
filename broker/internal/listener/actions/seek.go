package actions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A seekBody gives either a position or the offsets themselves.
type seekBody struct {
	Group     string `json:"group"`
	To        scalar `json:"to,omitempty"`
	Topic     string `json:"topic,omitempty"`     // empty: those of the group
	Partition *int32 `json:"partition,omitempty"` // nil: all

	Offsets []seekTarget `json:"offsets"`
}

type seekTarget struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Offset    *wire.Offset `json:"offset"`
}

// A move is the change of one offset. From is -1 if there was none.
type move struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"`
	Clamped   bool        `json:"clamped"`
}

func planSeek(r *request) (*plan, error) {
	var body seekBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	topics, err := body.topics(r)
	if err != nil {
		return nil, err
	}
	var moves []move
	for _, topic := range topics {
		more, err := body.moves(r, topic)
		if err != nil {
			return nil, err
		}
		moves = append(moves, more...)
	}
	p, exact := &plan{result: result{"group": body.Group, "moves": moves}}, seekBody{Group: body.Group}
	var offsets []client.GroupOffset
	var repeats, skips wire.Offset
	for _, m := range moves {
		exact.Offsets = append(exact.Offsets, seekTarget{m.Topic, m.Partition, &m.To})
		offsets = append(offsets, client.GroupOffset{TopicPartition: client.TopicPartition{Topic: m.Topic, Partition: m.Partition}, Offset: m.To})
		if m.From >= 0 {
			repeats, skips = repeats+max(m.From-m.To, 0), skips+max(m.To-m.From, 0)
		}
		if m.Clamped {
			p.warnings = []string{"A position outside a partition is moved to its nearer end."}
		}
	}
	p.summary = fmt.Sprintf("Move %s of the group %q, to repeat %s and skip %d.", counted(len(moves), "offset"), body.Group, counted(int64(repeats), "record"), skips)
	p.confirm, p.apply = exact, func() error { return r.client.SetGroupOffsets(r.ctx, body.Group, offsets...) }
	return p, nil
}

// topics checks that the group can be moved, and returns the topics concerned.
func (b *seekBody) topics(r *request) (names []string, _ error) {
	if len(b.Offsets) == 0 && b.To == "" || len(b.Offsets) > 0 && (b.To != "" || b.Topic != "" || b.Partition != nil) {
		return nil, invalid("give either to, with an optional topic and partition, or offsets")
	}
	if err := r.Authorize(wire.ResourceGroup, b.Group); err != nil {
		return nil, err
	}
	for _, o := range b.Offsets {
		names = append(names, o.Topic)
	}
	if b.Topic != "" {
		names = append(names, b.Topic)
	}
	switch d, err := r.client.DescribeGroup(r.ctx, b.Group); {
	case errors.Is(err, wire.CodeUnknownGroup) && names != nil: // the seek creates it
	case err != nil:
		return nil, err
	case d.MemberCount > 0:
		return nil, wire.Errorf(wire.CodeGroupNotEmpty, "the group has %s; stop its consumers first", counted(d.MemberCount, "member"))
	case names == nil:
		for _, p := range d.Partitions {
			if !wire.IsRetryTopic(p.Topic) {
				names = append(names, p.Topic)
			}
		}
	}
	if names == nil {
		return nil, invalid("the group has no offsets; name a topic")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (b *seekBody) moves(r *request, topic string) ([]move, error) {
	t, err := r.topic(topic)
	if err != nil {
		return nil, err
	}
	moves, at, err := b.targets(t, time.UnixMilli(r.service.now().Wall))
	if err != nil {
		return nil, err
	}
	current, err := r.client.GroupOffsets(r.ctx, b.Group, topic)
	lookUp := func(m *move, at client.Position) wire.Offset {
		var found client.Found
		if err == nil {
			found, err = r.client.Offset(r.ctx, topic, m.Partition, at)
		}
		return found.Offset
	}
	for i := range moves {
		m := &moves[i]
		start := lookUp(m, client.Start())
		if m.To < 0 {
			m.To = lookUp(m, at)
		}
		end := lookUp(m, client.End())
		if m.To < 0 { // no record has reached that time
			m.To = end
		}
		if int(m.Partition) < len(current) {
			m.From = current[m.Partition].Offset
		}
		m.To, m.Clamped = min(max(m.To, start), end), m.To < start || m.To > end
	}
	return moves, err
}

// targets returns the moves in a topic. Where To is -1, it is still to be looked up at at.
func (b *seekBody) targets(t *coord.Topic, now time.Time) (moves []move, at client.Position, err error) {
	seen := map[int32]bool{}
	add := func(partition int32, to wire.Offset) {
		err, seen[partition] = cmp.Or(err, checkPartition(t, partition)), true
		moves = append(moves, move{Topic: t.Name, Partition: partition, From: -1, To: to})
	}
	for _, o := range b.Offsets {
		if o.Topic != t.Name {
			continue
		}
		if o.Offset == nil || *o.Offset < 0 || seen[o.Partition] {
			return nil, at, invalid("%s/%d needs one offset of 0 or more", t.Name, o.Partition)
		}
		add(o.Partition, *o.Offset)
	}
	if len(b.Offsets) > 0 {
		return moves, at, err
	}
	offset, at, err := parsePosition(strings.TrimSpace(string(b.To)), now)
	if b.Partition != nil {
		add(*b.Partition, offset)
		return moves, at, err
	}
	for p := range t.Partitions {
		add(int32(p), offset)
	}
	return moves, at, err
}

// parsePosition returns an offset, or -1 and a position to look up.
func parsePosition(s string, now time.Time) (offset wire.Offset, at client.Position, _ error) {
	if n, err := strconv.ParseUint(s, 10, 63); err == nil {
		return wire.Offset(n), at, nil
	}
	_, notNumber := strconv.ParseFloat(s, 64) // -10 and 1.5 must not pass for times
	switch millis, err := wire.ParseTime(strings.TrimPrefix(s, "@"), now); {
	case strings.EqualFold(s, "start"):
		return -1, client.Start(), nil
	case strings.EqualFold(s, "end"):
		return -1, client.End(), nil
	case err == nil && notNumber != nil:
		return -1, client.AtTime(client.EventTime, millis), nil
	}
	return -1, at, invalid("to is %.40q; expected start, end, an offset, or a time such as -15m or 2026-01-31T10:00:00Z", s)
}
