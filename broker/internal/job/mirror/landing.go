package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// lastCutWait is how long a forced promotion waits for one more cut from a source that
// answered the last time, and then for the leaders' figures.
const lastCutWait = 500 * time.Millisecond

// A landing is a keeper's part of a promotion, under one version of the record. Its steps can be repeated.
//
// While the record is choosing, the base may still advance. The next version fences late
// copies of pages. While it is landing, the base's state is put in place. The partitions fork only afterwards.
type landing struct {
	k *keeper
	r *instance
}

func (x landing) run(co *task.Coro) error {
	steps := []func(*task.Coro) error{x.landTopics}
	if x.r.Stage() == Choosing {
		steps = []func(*task.Coro) error{x.choose}
	} else if x.r.forced {
		steps = append(steps, x.commitOffsets)
	}
	if err := co.Steps(steps...); err != nil || x.k.stopped {
		return err
	}
	return x.k.s.commit(co, x.k.s.Submit, coord.Put{Ops: []coord.Op{x.r.next().op()}})
}

func (x landing) choose(co *task.Coro) error {
	k := x.k
	await := func(done func() bool) {
		for deadline := k.s.Now().Mono + lastCutWait; !done() && k.s.Now().Mono < deadline; {
			co.Sleep(keeperStep / 5)
		}
	}
	await(func() bool { return k.taker.tried == x.r.version || k.taker.failing() })
	await(func() bool { return len(k.queue.Cuts()) == 0 || k.poll(co, x.r) == nil && len(k.progress) == x.r.total })
	return k.advance(co)
}

// A landingTopic is a mirrored topic and its state in the base.
type landingTopic struct {
	link
	at *standby.Topic
}

// topics leaves to a planned promotion the topics whose delayed records are not final.
func (x landing) topics() (all []landingTopic) {
	for l, t := range x.k.covered() {
		if x.r.Stage() != Recovering || x.r.forced || t.Final() && !t.Hidden {
			all = append(all, landingTopic{l, t})
		}
	}
	return all
}

// landTopics activates the recorded topics even if others fail, since --no-cut may end the landing.
func (x landing) landTopics(co *task.Coro) error { return cmp.Or(x.record(co), x.activate(co)) }

// record stores on what each topic lands. By force it also rewinds the topic, even if nothing
// must go: the new leader epochs fence the appends that the scan has not seen.
func (x landing) record(co *task.Coro) error {
	s := x.k.s
	if err := co.Wait(s.Barrier); err != nil {
		return err
	}
	return each(co, x.topics(), func(co *task.Coro, t landingTopic) error {
		if _, done := landedOf(s.Image(), x.r.id, t.topic); done {
			return nil
		}
		on := landed{MirrorCutTopic: wire.MirrorCutTopic{Time: x.k.base.TimeOf(t.at), Delays: t.at.Delays()}, age: x.k.age()}
		own, boundaries, err := x.countPending(co, t)
		if err != nil {
			return err
		}
		on.activating, on.own, on.boundaries = on.Delays > 0, own, boundaries
		cmd := coord.MirrorTopic{ID: t.topic.ID, If: []coord.Op{{Table: mirrorsTable, Key: x.r.Name, Expect: x.r.version}}}
		if x.r.forced {
			tails, err := x.scan(co, t)
			if err != nil {
				return about("topic "+t.topic.Name, err)
			}
			for _, tail := range tails {
				cmd.Rewind, on.CopyEnds = append(cmd.Rewind, tail.Next), append(on.CopyEnds, tail.End)
				on.StableEnds = append(on.StableEnds, tail.Stable)
			}
		}
		cmd.Link = on.op(x.r.id, t.topic)
		return s.commit(co, s.Submit, cmd)
	})
}

func (x landing) commitOffsets(co *task.Coro) error {
	if mem.Mutant("promotion keeps older offsets") {
		return nil
	}
	return commitOffsets(co, x.r, x.k.base.Number, x.k.groupOffsets(), nil)
}

// activate makes the base's delayed records pending. They stay frozen until their topic is writable.
func (x landing) activate(co *task.Coro) error {
	s := x.k.s
	if err := co.Wait(s.Barrier); err != nil {
		return err
	}
	return each(co, x.topics(), func(co *task.Coro, t landingTopic) error {
		for {
			on, ok := landedOf(s.Image(), x.r.id, t.topic)
			if !ok {
				return errWait
			}
			if !on.activating {
				return nil
			}
			var err error
			if on.own == counted {
				on.activating, err = false, x.cancelUntaken(co, t, on)
			} else {
				err = x.activateParts(co, t, &on)
			}
			if err == nil {
				err = s.commit(co, s.Submit, coord.Put{Ops: []coord.Op{on.op(x.r.id, t.topic)}})
			}
			if err != nil || !on.activating {
				return err
			}
		}
	})
}

func (x landing) activateParts(co *task.Coro, t landingTopic, on *landed) error {
	err := each(co, t.at.Parts, func(co *task.Coro, p *cut.Part) error {
		if p.Kind == cut.UntakenPart && on.Sealed { // a planned promotion cannot delete them from the source
			on.Delays -= int64(len(p.Untaken))
			return nil
		}
		return about(fmt.Sprintf("delayed records of %s/%d", t.topic.Name, p.Partition), x.activatePart(co, t.at, p, on))
	})
	if err != nil {
		return err
	}
	pending, _, err := x.countPending(co, t)
	on.count(pending, t.at.Parts)
	return err
}

// counted replaces landed.own while only tombstones remain to be applied. A cut has those from feature.DelayCancellations.
const counted = -1

// count takes the number of pending records after the activation. The records stay the source's until
// the tombstones are applied, since --no-cut may end the landing before that.
func (l *landed) count(pending int64, parts []*cut.Part) {
	taken := min(max(pending-l.own, 0), l.Delays)
	l.Delays, l.lost = taken, l.Delays-taken
	l.activating = slices.ContainsFunc(parts, func(p *cut.Part) bool { return len(p.Cancelled) > 0 })
	if l.activating {
		l.own = counted
	}
}

// cancelUntaken applies the tombstones that were still in the source's delay topics. It follows the
// count, which would take their records for lost.
func (x landing) cancelUntaken(co *task.Coro, t landingTopic, on landed) error {
	shards := x.k.s.Image().TopicByID(coord.DelaysTopic)
	if on.Delays+on.lost <= 0 || shards == nil {
		return nil
	}
	byShard := map[int32]int32{} // any of its partitions
	for n := range int32(len(t.topic.States)) {
		byShard[wire.ShardOf(t.at.Copy(n).String(), len(shards.States))] = n
	}
	return each(co, t.at.Parts, func(co *task.Coro, p *cut.Part) error {
		if len(p.Cancelled) == 0 {
			return nil
		}
		return each(co, slices.Sorted(maps.Values(byShard)), func(co *task.Coro, partition int32) error {
			o := x.k.order(x.r)
			o.Target = t.at.Copy(partition)
			return about("cancelled records of "+t.topic.Name, askDelays(co, x.k.s, actActivate, o, p.Encoded))
		})
	})
}

// cancelExported applies the base's tombstones again where an export has replaced lost copies, since the sealed source has not.
func (k *keeper) cancelExported(co *task.Coro, in *instance) error {
	x := landing{k, in}
	return each(co, x.topics(), func(co *task.Coro, t landingTopic) error {
		if on, _ := landedOf(x.k.s.Image(), x.r.id, t.topic); on.lost > 0 {
			return x.cancelUntaken(co, t, on)
		}
		return nil
	})
}

// countPending covers the partitions that have delayed records in the base.
func (x landing) countPending(co *task.Coro, t landingTopic) (sum int64, boundaries map[int32]wire.Offset, _ error) {
	boundaries = map[int32]wire.Offset{}
	var partitions []int32
	for _, p := range t.at.Parts {
		if len(p.Untaken)+len(t.at.Pending(p)) > 0 {
			partitions = append(partitions, p.Partition)
		}
	}
	slices.Sort(partitions)
	err := each(co, slices.Compact(partitions), func(co *task.Coro, partition int32) error {
		var n delay.Count
		o := x.k.order(x.r)
		o.Target = t.at.Copy(partition)
		node, err := delayCoordinator(co, x.k.s, o.Target)
		if err == nil {
			_, err = askPeer(co, x.k.s, node, actCount, o, &n)
		}
		sum += n.Pending
		boundaries[n.Shard] = n.Boundary
		return about(fmt.Sprintf("delayed records of %s/%d", t.topic.Name, partition), err)
	})
	return sum, boundaries, err
}

func (x landing) activatePart(co *task.Coro, t *standby.Topic, p *cut.Part, on *landed) error {
	o := x.k.order(x.r)
	o.Target = t.Copy(p.Partition)
	if len(p.Untaken) > 0 {
		req := &wire.ImportDelaysRequest{Mirror: o.Mirror, Version: o.Version, Target: o.Target, Records: p.Untaken}
		return co.Wait(func(done func(error)) { x.k.s.CallCoordinator(wire.DelayCoordinator, o.Target.String(), req, done) })
	}
	var wanted cut.Part
	for _, span := range t.Pending(p) {
		span.Page = wire.Offset(p.CopyNumber(span))
		wanted.Spans = append(wanted.Spans, span)
	}
	if len(wanted.Spans) == 0 {
		return nil
	}
	o.Boundary = on.boundaries[x.k.s.Coordinators.Delays.Coordinator().Shard(o.Target)]
	return askDelays(co, x.k.s, actActivate, o, wanted.Encode())
}

// landed is a topic's item in coord.CutTable.
type landed struct {
	wire.MirrorCutTopic
	age time.Duration

	activating bool  // the delayed records still belong to the source, though some may be pending here
	own        int64 // delayed records that were pending here before, or counted
	lost       int64 // those of the cut that this cluster no longer had; not in Delays
	version    int64 // of the item; 0: it is new

	boundaries map[int32]wire.Offset // of each shard in which the landing activates records; see delay.Count
}

func landedKey(mirror wire.UUID, t *coord.Topic) string { return topicPrefix(t.ID) + mirror.String() }

func (l landed) op(mirror wire.UUID, t *coord.Topic) coord.Op {
	b := wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(nil, l.Time), l.age.Milliseconds()), l.Delays)
	b = wire.AppendVarint(wire.AppendVarint(wire.AppendBool(b, l.activating), l.own), l.lost)
	b = wire.AppendCount(b, len(l.boundaries))
	for _, shard := range slices.Sorted(maps.Keys(l.boundaries)) {
		b = wire.Append64(wire.Append32(b, shard), l.boundaries[shard])
	}
	for n, end := range l.CopyEnds {
		b = appendOffsets(b, []wire.Offset{end, end - l.StableEnds[n]})
	}
	return coord.Op{Table: coord.CutTable, Key: landedKey(mirror, t), Value: b, Expect: cmp.Or(l.version, coord.Absent)}
}

func landedOf(image *coord.Image, mirror wire.UUID, t *coord.Topic) (l landed, ok bool) {
	item, ok := image.Get(coord.CutTable, landedKey(mirror, t))
	r := wire.NewReader(item.Value)
	l.Name, l.Time, l.age, l.Delays = t.Name, r.Varint(), time.Duration(r.Varint())*time.Millisecond, r.Varint()
	l.activating, l.own, l.lost, l.version = r.Bool(), r.Varint(), r.Varint(), item.Version
	l.boundaries = map[int32]wire.Offset{}
	for range r.Count(4 + 8) {
		shard := r.I32()
		l.boundaries[shard] = wire.Offset(r.I64())
	}
	for r.Err() == nil && r.Left() > 0 {
		end := wire.Offset(r.Varint())
		l.CopyEnds, l.StableEnds = append(l.CopyEnds, end), append(l.StableEnds, end-wire.Offset(r.Varint()))
	}
	l.Sealed = len(l.CopyEnds) == 0
	return l, ok
}

// landedCut describes the cut on which a promotion has landed.
func landedCut(image *coord.Image, rec record) (c wire.MirrorCut) {
	var lost []string
	for _, l := range linksOf(image, rec.Name) {
		if on, ok := landedOf(image, rec.id, l.topic); ok {
			c.Time, c.AgeMillis = max(c.Time, on.Time), cmp.Or(c.AgeMillis, on.age.Milliseconds())
			c.Topics = append(c.Topics, on.MirrorCutTopic)
			if on.lost > 0 {
				lost = append(lost, fmt.Sprint(on.lost, " of ", on.Name))
			}
		}
	}
	if len(lost) > 0 && rec.forced { // a planned promotion takes them from the source
		c.Error = fmt.Sprintf("@delays in this cluster had lost delayed records of the cut: %.400s", strings.Join(lost, ", "))
	}
	return c
}

// dropLanded returns the deletions of a mirror's items in coord.CutTable.
func dropLanded(image *coord.Image, mirror wire.UUID) (ops []coord.Op) {
	for item := range image.Items(coord.CutTable, "") {
		if _, owner := splitKey(item.Key); owner == mirror.String() {
			ops = append(ops, coord.Op{Table: coord.CutTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}
