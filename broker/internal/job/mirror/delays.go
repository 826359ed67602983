package mirror

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A delayedPartition is a mirrored partition and its delay coordinator in the source.
type delayedPartition struct {
	name          string
	source, local wire.PartitionID
	shard         int32
	addr          string
}

// eachDelayed calls step for every observed partition, unless the source has never
// had a delayed record.
func (r *round) eachDelayed(step func(delayedPartition, func(error)), done func(error)) {
	var found wire.FindCoordinatorResponse
	r.source.next++ // the last broker may have stale metadata
	r.source.ask(&wire.FindCoordinatorRequest{Kind: wire.DelayCoordinator}, &found, onSuccess(done, func() {
		if len(found.Shards) == 0 {
			done(nil)
			return
		}
		each(r.Service, r.status.Partitions, func(m wire.MirrorPartition, done func(error)) {
			p := delayedPartition{name: fmt.Sprint(m.Topic, "/", m.ID.Partition), local: m.ID, source: wire.PartitionID{Topic: m.SourceTopic, Partition: m.ID.Partition}}
			p.shard, done = wire.ShardOf(p.source.String(), len(found.Shards)), about("delayed records of "+p.name, done)
			if p.addr = found.Shards[p.shard].Addr; p.addr == "" {
				done(errors.New("their coordinator in the source has no leader"))
				return
			}
			step(p, done)
		}, done)
	}))
}

// checkDelays finds out whether the sealed source has delayed records, and refuses
// the promotion if they cannot move.
func (r *round) checkDelays(done func(error)) {
	var left []string
	r.eachDelayed(func(p delayedPartition, done func(error)) {
		r.countDelays(p, done, func(n int64, exportable bool) {
			if r.hasDelays = r.hasDelays || n > 0; n > 0 && (!exportable || r.Image().Level() < coord.Level3) {
				left = append(left, fmt.Sprint(n, " for ", p.name))
			}
			done(nil)
		})
	}, func(err error) {
		if slices.Sort(left); len(left) > 0 {
			err = refusal{fmt.Errorf("delayed records would stay in the source (%.400s); moving them needs feature level 3 in both clusters: "+
				"upgrade, wait until they are due, or use --force", strings.Join(left, ", "))}
		}
		done(err)
	})
}

func (r *round) countDelays(p delayedPartition, fail func(error), use func(n int64, exportable bool)) {
	var resp wire.ExportDelaysResponse
	r.source.call(p.addr, &wire.ExportDelaysRequest{Target: p.source, CountOnly: true}, &resp, func(err error) {
		unsealed := r.dryRun && errors.Is(err, wire.CodeBusy) // the source exports only once it is sealed
		if !unsealed && !errors.Is(err, wire.CodeUnsupported) && !errors.Is(err, wire.CodeUnsupportedVersion) {
			onSuccess(fail, func() { use(resp.Pending, true) })(err)
			return
		}
		var list wire.ListDelaysResponse
		r.source.call(p.addr, &wire.ListDelaysRequest{Shard: p.shard, Topic: p.source.Topic}, &list, onSuccess(fail, func() {
			var n int64
			for _, t := range list.Targets {
				if t.ID == p.source {
					n = t.Pending + t.Staged
				}
			}
			use(n, unsealed)
		}))
	})
}

// moveDelays runs when the promotion can no longer be cancelled, and before the
// copies are writable, so neither cluster delivers or cancels a record meanwhile.
func (r *round) moveDelays(done func(error)) {
	r.eachDelayed(func(p delayedPartition, done func(error)) { r.moveRest(p, nil, done) }, done)
}

// moveRest deletes from the source what is stored here, and continues with the next records.
func (r *round) moveRest(p delayedPartition, stored []wire.MovedDelay, done func(error)) {
	req, resp := &wire.ExportDelaysRequest{Target: p.source}, new(wire.ExportDelaysResponse)
	for _, d := range stored {
		req.Remove = append(req.Remove, wire.MovedDelay{Due: d.Due, Serial: d.Serial})
	}
	r.source.call(p.addr, req, resp, onSuccess(done, func() {
		if len(resp.Records) == 0 {
			done(nil)
			return
		}
		store := &wire.ImportDelaysRequest{Mirror: r.Name, Version: r.version, Target: p.local, Records: resp.Records}
		r.CallCoordinator(wire.DelayCoordinator, p.local.String(), store, r.then(onSuccess(done, func() { r.moveRest(p, resp.Records, done) })))
	}))
}

// Metadata lets the delay coordinator read the mirrors' tables.
type Metadata struct{}

// CheckImport fails unless the mirror is still at the step that sent req.
func (Metadata) CheckImport(image *coord.Image, req *wire.ImportDelaysRequest) error {
	if item, ok := image.Get(mirrorsTable, req.Mirror); !ok || item.Version != req.Version {
		return wire.Errorf(wire.CodeBusy, "the delay coordinator has another version of the mirror")
	}
	return nil
}

// CopyOf returns the topic that is, or was promoted from, a copy of another cluster's; or nil.
func (Metadata) CopyOf(image *coord.Image, source wire.TopicID) *coord.Topic {
	if image.TopicByID(source) != nil {
		return nil
	}
	for item := range image.Items(linksTable, "") {
		if l, ok := readLink(image, item); ok && l.source == source {
			return l.topic
		}
	}
	return nil
}
