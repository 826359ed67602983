package actions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/api/kafkagroup"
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

func planSeek(r *request) (*plan, error) {
	var body seekBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	topics, share, err := body.topics(r)
	if err != nil {
		return nil, err
	}
	var targets []seek.Target
	for _, topic := range topics {
		more, err := body.targets(r, topic)
		if err != nil {
			return nil, err
		}
		targets = append(targets, more...)
	}
	moves, err := seek.Plan(r.ctx, r.client.Client, body.Group, targets, client.EventTime, time.UnixMilli(r.service.now().Wall))
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeOutOfRange {
		return nil, invalid("%s", e.Message)
	}
	if err != nil {
		return nil, err
	}
	p, exact := &plan{result: result{"group": body.Group, "moves": moves}}, seekBody{Group: body.Group}
	repeats, skips := seek.Totals(moves)
	for _, m := range moves {
		exact.Offsets = append(exact.Offsets, seekTarget{m.Topic, m.Partition, &m.To})
		if m.Clamped {
			p.warnings = []string{"The position is outside some partitions, so they are moved to their nearer end."}
		}
	}
	if share {
		p.warnings = append(p.warnings, seek.ShareWarning)
	}
	var when string
	if len(targets) > 0 && targets[0].Place.Kind == seek.AtTime {
		p.result["time"] = targets[0].Place.N
		when = " to " + formatTime(targets[0].Place.N)
	}
	p.summary = fmt.Sprintf("Move %s of the group %q%s, to repeat %s and skip %d.", counted(len(moves), "offset"), body.Group, when, counted(int64(repeats), "record"), skips)
	p.confirm, p.apply = exact, func() error { return seek.Apply(r.ctx, r.client.Client, body.Group, moves) }
	return p, nil
}

// topics checks that the group can be moved, and returns the topics concerned and whether it is a share group.
func (b *seekBody) topics(r *request) (names []string, share bool, _ error) {
	if len(b.Offsets) == 0 && b.To == "" || len(b.Offsets) > 0 && (b.To != "" || b.Topic != "" || b.Partition != nil) {
		return nil, false, invalid("give either to, with an optional topic and partition, or offsets")
	}
	if err := r.Authorize(wire.ResourceGroup, b.Group); err != nil {
		return nil, false, err
	}
	for _, o := range b.Offsets {
		names = append(names, o.Topic)
	}
	if b.Topic != "" {
		names = append(names, b.Topic)
	}
	d, err := r.client.DescribeGroup(r.ctx, b.Group)
	switch {
	case errors.Is(err, wire.CodeUnknownGroup) && names != nil: // the seek creates it
	case err != nil:
		return nil, false, err
	case d.MemberCount > 0:
		return nil, false, wire.Errorf(wire.CodeGroupNotEmpty, "the group has %s; stop its consumers first", counted(d.MemberCount, "member"))
	case names == nil:
		names = seek.GroupTopics(d, false)
	}
	if names == nil {
		return nil, false, invalid("the group has no offsets; name a topic")
	}
	slices.Sort(names)
	return slices.Compact(names), d != nil && d.ProtocolType == kafkagroup.ShareType, nil
}

// targets returns the part of the body that concerns a topic.
func (b *seekBody) targets(r *request, topic string) (targets []seek.Target, _ error) {
	t, err := r.topic(topic)
	if err != nil {
		return nil, err
	}
	seen := map[int32]bool{}
	add := func(partition int32, to seek.Place) {
		err, seen[partition] = cmp.Or(err, checkPartition(t, partition)), true
		targets = append(targets, seek.Target{Topic: topic, Partition: partition, Place: to})
	}
	for _, o := range b.Offsets {
		if o.Topic != topic {
			continue
		}
		if o.Offset == nil || *o.Offset < 0 || seen[o.Partition] {
			return nil, invalid("%s/%d needs one offset of 0 or more", topic, o.Partition)
		}
		add(o.Partition, seek.Place{Kind: seek.AtOffset, N: int64(*o.Offset)})
	}
	if len(b.Offsets) > 0 {
		return targets, err
	}
	to, err := seek.ParseTarget(string(b.To), time.UnixMilli(r.service.now().Wall))
	switch {
	case err != nil:
		return nil, invalid("to is %.40q; expected start, end, an offset, "+
			"or a time such as -15m or 2026-01-31T10:00:00Z", b.To)
	case b.Partition != nil:
		add(*b.Partition, to)
	default:
		for p := range t.Partitions {
			add(int32(p), to)
		}
	}
	return targets, err
}
