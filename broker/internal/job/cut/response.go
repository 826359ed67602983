package cut

import (
	"maps"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// respond follows the rounds. after is the selection for a later image.
func (d *driver) respond(time int64, after *selection) (*wire.MirrorCutResponse, error) {
	resp := Response{Time: time, Copies: slices.Collect(after.copies.All())}
	d.found.Unavailable = append(d.found.Unavailable, d.unauditable()...)
	d.found.describe(&resp, after)
	next := d.next
	next.basis.changed = len(resp.Unavailable) > 0
	next.known, next.others = after.wanted.Without(slices.Sorted(maps.Keys(resp.Unavailable))...), after.others
	known, others := next.known.Since(d.old.known), next.others.Since(d.old.others)
	resp.Others = AppendHalves(nil, others.Added)

	parts, err := d.permittedParts()
	if err != nil {
		return nil, err
	}
	parts = append(parts, d.topicParts(known.Added)...)
	if sizeOf(parts) > maxPagedBytes {
		return nil, tooLarge("a cut", maxPagedBytes)
	}
	resp.Kept, parts = d.req.compare(parts)
	resp.Increment = &Increment{
		Cursor:  Cursor{Terms: next.selection.terms[:], Logs: d.found.Logs, Groups: d.found.Offsets},
		Dropped: known.Removed, WholeShards: d.found.WholeShards, NoOthers: AppendHalves(nil, others.Removed), Parts: len(parts),
	}
	next.usedAt, next.unsent = d.s.Node.Now().Mono, parts
	page := next.nextPage()
	if len(d.nodes) > 0 && d.s.sessions.replace(d.old, next) {
		resp.Increment.Session = next.id
		d.s.expireSessions()
	} else if len(page) < len(parts) {
		return nil, errTooMany
	}
	return NewResponse(resp, page...), nil
}

// compare returns Response.Kept, and the parts that must travel.
func (r *Request) compare(parts [][]byte) (kept []byte, changed [][]byte) {
	index := map[Hash]int{}
	for h := range slices.Chunk(r.Have, len(Hash{})) {
		index[Hash(h)], kept = len(kept), append(kept, 0)
	}
	return kept, slices.DeleteFunc(parts, func(p []byte) bool {
		if !isDelayed(p) {
			return false
		}
		i, has := index[HashOf(p)]
		if has {
			kept[i] = 1
		}
		return has
	})
}

// unauditable returns the topics whose parts show records, while the audit trail refuses that.
func (d *driver) unauditable() (topics []wire.TopicID) {
	for _, encoded := range d.parts {
		p := readHeading(wire.NewReader(encoded))
		if p.Kind == untakenKind && d.s.Data.CheckAudit(d.who, wire.OpRead, d.next.selection.image.TopicByID(p.Topic)) != nil {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// permittedParts returns what the caller may see of the brokers' parts, and notes whose delays it has hidden.
func (d *driver) permittedParts() (parts [][]byte, _ error) {
	var hidden []wire.TopicID
	for _, encoded := range d.parts {
		p := readHeading(wire.NewReader(encoded))
		switch t := d.next.selection.image.TopicByID(p.Topic); {
		case !d.next.known.Has(p.Topic):
		case p.Kind == groupKind && !d.who.May(wire.OpDescribe, wire.ResourceGroup, p.Name):
		case p.Kind >= pendingKind && !d.who.May(delayRight, wire.ResourceTopic, t.Name):
			hidden = append(hidden, p.Topic)
		case p.Kind == untakenKind:
			if err := d.s.Data.CheckAudit(d.who, wire.OpRead, t); err != nil {
				return nil, err
			}
			d.s.Data.NoteAccess(d.who, wire.OpRead, t, int64(len(encoded)), dataplane.Delayed)
			fallthrough
		default:
			parts = append(parts, encoded)
		}
	}
	d.next.hidden = SetOf(hidden...)
	return parts, nil
}

// topicParts returns the encoded TopicParts of the added topics, and of the topics that may have changed.
func (d *driver) topicParts(added []wire.TopicID) (parts [][]byte) {
	s := d.next.selection
	due := slices.Concat(added, s.changed, d.next.hidden.Since(d.old.hidden).IDs())
	if !slices.Equal(s.routes, d.old.selection.routes) {
		for _, r := range slices.Concat(s.routes, d.old.selection.routes) {
			due = append(due, r.Target)
		}
	}
	undrainable := map[wire.TopicID]bool{} // has every routed topic
	routes := map[wire.TopicID]int32{}     // see TopicPart.Routes
	for _, r := range s.routes {
		if r.Source.Partition == 0 {
			routes[r.Target] ^= int32(r.Source.Topic & math.MaxInt32)
		}
		undrainable[r.Target] = undrainable[r.Target] || !d.who.May(wire.OpAlterConfigs, wire.ResourceTopic, s.image.TopicByID(r.Source.Topic).Name)
	}
	for _, id := range Distinct(due) {
		if !d.next.known.Has(id) {
			continue
		}
		t := s.image.TopicByID(id)
		p := &TopicPart{Topic: id, Name: t.Name, Hidden: d.next.hidden.Has(id), Sealed: t.Config.Mirror == coord.MirrorSealed}
		p.Undrainable, p.Routed = undrainable[id]
		p.Lineage, p.Routes = Losses(t), routes[id]
		p.Volatile = t.Config.Cleanup.Compacts() || isHandlerTopic(t.Name)
		p.Partitions = int32(len(t.States))
		parts = append(parts, Encode(p))
	}
	return parts
}

// Losses returns a number that changes when an election may have cost a topic records. t may be nil.
func Losses(t *coord.Topic) (sum int64) {
	if t != nil {
		for _, p := range t.States {
			sum += int64(p.LossEpoch)
		}
	}
	return sum
}

// PartOverhead is what a part counts towards MaxBytes besides its bytes.
const PartOverhead = 72

func sizeOf(parts [][]byte) (n int) {
	for _, p := range parts {
		n += len(p) + PartOverhead
	}
	return n
}

func tooLarge(what string, limit int64) error {
	return wire.Errorf(wire.CodeTooLarge, "%s would exceed %s; divide the topics among several mirrors", what, units.FormatSize(limit))
}
