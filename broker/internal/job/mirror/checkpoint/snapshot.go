package checkpoint

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A Snapshot is what a backup needs of the mirrors' bases. All ids are this cluster's.
type Snapshot struct {
	Copies  map[wire.TopicID]CopyState // those that have a cut
	Offsets map[string][]wire.GroupOffset
}

// A CopyState is one copy at its cut.
type CopyState struct {
	Stable, End []wire.Offset // by partition
	Hidden      bool          // the source does not show its pending delayed records
	// Delays are encoded cut.Parts, whose spans name the copied pages in @delays.
	Delays [][]byte
}

// StoreLeader returns the broker that has the bases, or wire.NoNode, and its leader epoch.
func StoreLeader(image *coord.Image) (wire.NodeID, wire.Epoch) {
	if p := image.Partition(meta.StorePartition); p != nil {
		return p.Leader, p.LeaderEpoch
	}
	return wire.NoNode, wire.NoEpoch
}

// maxBasePause outlasts the longest cut of a backup.
const maxBasePause = 5 * time.Second

// A pause keeps the base, and so its copied pages, while a backup notes the ends of @delays.
// It begins only after a step, so that one pause after another cannot stop the base.
type pause struct {
	token wire.UUID     // zero: none is wanted, or the base has changed
	until time.Duration // 0 until it has begun
}

func (p *pause) begin(now time.Duration) {
	if p.token != (wire.UUID{}) && p.until == 0 {
		p.until = now + maxBasePause
	}
}

// Pause keeps the bases that have delayed records as they are, until the Snapshot with that token.
// Any goroutine may call it.
func (ks *Set) Pause(token wire.UUID, done func(error)) {
	ks.s.Request(done, func(co *task.Coro) error {
		var paused []*Checkpointer
		for _, k := range ks.byName {
			if k.Loaded() && k.base.HasDelayed() {
				k.pause = pause{token: token}
				paused = append(paused, k)
			}
		}
		for slices.ContainsFunc(paused, func(k *Checkpointer) bool { return !k.stopped && k.pause == pause{token: token} }) {
			co.Sleep(stepInterval / 5)
		}
		return nil
	})
}

// Snapshot reads all bases at one moment, and ends their Pause. It fails with BUSY unless this broker
// has loaded them as the StoreLeader, and that pause has lasted. Any goroutine may call it.
func (ks *Set) Snapshot(token wire.UUID, done func(Snapshot, error)) {
	all := Snapshot{Copies: map[wire.TopicID]CopyState{}, Offsets: map[string][]wire.GroupOffset{}}
	ks.s.Request(func(err error) { done(all, err) }, func(*task.Coro) error {
		image := ks.s.Image()
		_, epoch := StoreLeader(image)
		for item := range image.Items(meta.MirrorsTable, "") {
			rec, k := meta.ReadRecord(item), ks.Find(item.Key)
			if !rec.TakesCuts() {
				continue
			}
			if !k.Loaded() || k.stopped || k.epoch != epoch || k.r.ID != rec.ID {
				return wire.Errorf(wire.CodeBusy, "the cut of mirror %q is not loaded", item.Key)
			}
			lasted := k.pause.token == token && k.pause.until != 0
			k.pause = pause{}
			if k.base.HasDelayed() && !lasted {
				return wire.Errorf(wire.CodeBusy, "the cut of mirror %q has moved on", item.Key)
			}
			k.addTo(all)
		}
		return nil
	})
}

func (k *Checkpointer) addTo(all Snapshot) {
	for l, t := range k.covered() {
		c := CopyState{Hidden: t.Hidden}
		for _, p := range t.Pending {
			if copied := copiedPart(t, p); len(copied.Spans) > 0 {
				c.Delays = append(c.Delays, cut.Encode(copied))
			}
		}
		local := cut.Header{Topic: t.Local}
		for _, p := range t.Untaken {
			c.Delays = append(c.Delays, cut.Encode(&cut.UntakenPart{Header: local, Partition: p.Partition, Records: p.Records}))
		}
		for _, p := range t.Cancelled {
			c.Delays = append(c.Delays, cut.Encode(&cut.CancelPart{Header: local, Request: p.Request, Keeper: p.Keeper}))
		}
		for n := range int32(len(l.Topic.States)) {
			c.Stable, c.End = append(c.Stable, t.Refilled(n).Stable), append(c.End, t.Refilled(n).End)
		}
		all.Copies[l.Topic.ID] = c
	}
	for group, offsets := range k.groupOffsets() {
		if !slices.Contains(k.offsets.refused, group) { // local members keep their own
			all.Offsets[group] = append(all.Offsets[group], offsets...)
		}
	}
}
