package cut

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

type kind uint8

// Those from pendingKind on concern delayed records. An UntakenPart and a CancelPart share the last.
const (
	topicKind kind = iota
	endsKind
	groupKind
	pendingKind
	untakenKind
)

// isDelayed reports whether an encoded part concerns delayed records.
func isDelayed(encoded []byte) bool { return kind(wire.NewReader(encoded).Varint()) >= pendingKind }

// A record is the released layout that all parts share. Standbys and backups store it, so fields may only be appended.
type record struct {
	Kind  kind
	Topic wire.TopicID
	Name  string

	Volatile, Hidden, Sealed, Routed, Staged, Undrainable, Grown bool

	Partition, Shard int32
	Lineage, Below   int64
	Ends             []End
	Offsets          []wire.GroupOffset
	Spans, Releasing []delay.Span
	Untaken          []wire.MovedDelay
	Cancelled        []wire.CancelledKey
}

// Encode returns the bytes of a part.
func Encode(part Part) []byte { return new(recordOf(part)).encode() }

// PartitionOf returns the partition that one of Delays concerns.
func PartitionOf(part Part) int32 { return recordOf(part).Partition }

func recordOf(part Part) (r record) {
	switch p := part.(type) {
	case *TopicPart:
		r = record{Kind: topicKind, Name: p.Name, Partition: p.Partitions, Shard: p.Routes, Lineage: p.Lineage,
			Volatile: p.Volatile, Hidden: p.Hidden, Sealed: p.Sealed, Routed: p.Routed, Undrainable: p.Undrainable}
	case *EndsPart:
		r = record{Kind: endsKind, Ends: p.Ends}
	case *GroupPart:
		r = record{Kind: groupKind, Name: p.Group, Offsets: p.Offsets}
	case *PendingPart:
		r = record{Kind: pendingKind, Partition: p.Partition, Shard: p.Shard, Lineage: p.Lineage, Staged: p.Staged, Spans: p.Spans, Releasing: p.Releasing}
	case *UntakenPart:
		r = record{Kind: untakenKind, Partition: p.Partition, Untaken: p.Records}
	case *CancelPart:
		q := p.Request
		r = record{Kind: untakenKind, Name: q.Via, Partition: q.Partition, Shard: p.Keeper, Below: q.Below, Grown: q.Grown, Cancelled: q.Keys}
	}
	r.Topic = part.header().Topic
	return r
}

func (p *record) part(h Header) Part {
	switch {
	case p.Kind == pendingKind || len(p.Spans) > 0: // a broker of level 5 sends the spans of an activation as topicKind
		return &PendingPart{h, p.Partition, p.Shard, p.Lineage, p.Staged, p.Spans, p.Releasing}
	case p.Kind == topicKind:
		return &TopicPart{h, p.Name, p.Partition, p.Lineage, p.Shard, p.Volatile, p.Hidden, p.Sealed, p.Routed, p.Undrainable}
	case p.Kind == endsKind:
		return &EndsPart{h, p.Ends}
	case p.Kind == groupKind:
		return &GroupPart{h, p.Name, p.Offsets}
	case len(p.Cancelled) == 0:
		return &UntakenPart{h, p.Partition, p.Untaken}
	}
	req := peer.CancelInShardRequest{Keys: p.Cancelled, Via: p.Name, Partition: p.Partition, Below: p.Below, Grown: p.Grown}
	return &CancelPart{h, req, p.Shard}
}

// AppendInts appends varints.
func AppendInts(b []byte, ns ...int64) []byte {
	for _, n := range ns {
		b = wire.AppendVarint(b, n)
	}
	return b
}

func appendList[T any](b []byte, items []T, appendItem func([]byte, T) []byte) []byte {
	b = AppendInts(b, int64(len(items)))
	for _, item := range items {
		b = appendItem(b, item)
	}
	return b
}

func readList[T any](r *wire.Reader, readItem func() T) (items []T) {
	for n := r.Varint(); n > 0 && r.Err() == nil; n-- {
		items = append(items, readItem())
	}
	return items
}

func (p *record) encode() []byte {
	b := make([]byte, 0, 32+len(p.Name)+20*len(p.Ends)+8*len(p.Offsets)) // usually enough
	b = wire.AppendString(AppendInts(b, int64(p.Kind), int64(p.Topic)), p.Name)
	for _, flag := range []bool{p.Volatile, p.Hidden, p.Sealed, p.Routed, p.Staged, p.Undrainable} {
		b = wire.AppendBool(b, flag)
	}
	b = AppendInts(b, int64(p.Partition), int64(p.Shard), p.Lineage)
	b = appendList(b, p.Ends, func(b []byte, e End) []byte {
		b = AppendInts(b, int64(e.Partition), int64(e.Start), int64(e.Stable), int64(e.End))
		return wire.AppendBool(wire.AppendBool(b, e.Released), e.Final)
	})
	b = appendList(b, p.Offsets, func(b []byte, o wire.GroupOffset) []byte {
		return wire.AppendBytes(AppendInts(b, int64(o.ID.Partition), int64(o.Offset)), []byte(o.Metadata))
	})
	appendSpan := func(b []byte, s delay.Span) []byte {
		return wire.AppendBool(AppendInts(b, int64(s.Page), int64(s.Position), int64(s.Count)), s.Denied)
	}
	b = appendList(appendList(b, p.Spans, appendSpan), p.Releasing, appendSpan)
	b = appendList(b, p.Untaken, func(b []byte, d wire.MovedDelay) []byte {
		return wire.AppendString(wire.AppendString(wire.AppendBytes(AppendInts(b, d.Due, d.Serial), d.Body), d.User), d.Via)
	})
	return p.appendCancellations(b)
}

// appendCancellations appends nothing to a part that has none.
func (p *record) appendCancellations(b []byte) []byte {
	spans := slices.Concat(p.Spans, p.Releasing)
	if len(p.Cancelled) == 0 && !slices.ContainsFunc(spans, func(s delay.Span) bool { return s.Holes != "" }) {
		return b
	}
	for _, s := range spans {
		b = wire.AppendString(b, string(s.Holes))
	}
	return appendList(wire.AppendBool(AppendInts(b, p.Below), p.Grown), p.Cancelled, func(b []byte, k wire.CancelledKey) []byte {
		return AppendInts(wire.AppendBytes(b, k.Key), k.Time)
	})
}

func (p *record) readCancellations(r *wire.Reader) {
	for _, spans := range [][]delay.Span{p.Spans, p.Releasing} {
		for i := range spans {
			spans[i].Holes = delay.Holes(r.String())
		}
	}
	p.Below, p.Grown = r.Varint(), r.Bool()
	p.Cancelled = readList(r, func() wire.CancelledKey { return wire.CancelledKey{Key: r.Bytes(), Time: r.Varint()} })
}

// readHeading reads the kind, the topic and the name, which suffice to filter encoded parts.
func readHeading(r *wire.Reader) record {
	return record{Kind: kind(r.Varint()), Topic: wire.TopicID(r.Varint()), Name: r.String()}
}

// ParsePart decodes a part, which keeps the bytes.
func ParsePart(encoded []byte) (Part, error) {
	r := wire.NewReader(encoded)
	offset := func() wire.Offset { return wire.Offset(r.Varint()) }
	number := func() int32 {
		n := int32(r.Varint())
		if n < 0 {
			r.Failf("the number %d", n)
		}
		return n
	}
	p := readHeading(r)
	p.Volatile, p.Hidden, p.Sealed, p.Routed, p.Staged = r.Bool(), r.Bool(), r.Bool(), r.Bool(), r.Bool()
	p.Undrainable = r.Bool()
	p.Partition, p.Shard, p.Lineage = number(), number(), r.Varint()
	p.Ends = readList(r, func() End { return End{number(), offset(), offset(), offset(), r.Bool(), r.Bool()} })
	p.Offsets = readList(r, func() wire.GroupOffset {
		id := wire.PartitionID{Topic: p.Topic, Partition: number()}
		return wire.GroupOffset{ID: id, Offset: offset(), Metadata: string(r.Bytes())}
	})
	readSpan := func() delay.Span {
		return delay.Span{Page: offset(), Position: number(), Count: number(), Denied: r.Bool()}
	}
	p.Spans, p.Releasing = readList(r, readSpan), readList(r, readSpan)
	p.Untaken = readList(r, func() wire.MovedDelay {
		return wire.MovedDelay{Due: r.Varint(), Serial: r.Varint(), Body: r.Bytes(), User: r.String(), Via: r.String()}
	})
	if r.Left() > 0 {
		p.readCancellations(r)
	}
	if p.Kind > untakenKind {
		r.Failf("the kind %d", p.Kind)
	}
	if r.Err() != nil {
		return nil, fmt.Errorf("a part of a cut is malformed: %w", r.Err())
	}
	return p.part(Header{p.Topic, HashOf(encoded), encoded}), nil
}
