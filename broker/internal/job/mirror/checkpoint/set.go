package checkpoint

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// needsCheckpointer also holds after the recovery, while exported records may need the base's tombstones.
func needsCheckpointer(r meta.Record) bool {
	return r.TakesCuts() || r.MovesDelays
}

// Set runs a checkpointer for each mirror while this broker leads @mirrors.
type Set struct {
	s        *host.Host
	Store    standby.Store
	task     *work.Task // that calls Tick
	byName   map[string]*Checkpointer
	busy     bool  // creating the topic or cleaning it
	retained int64 // the version of meta.MirrorsTable for which it is clean
}

// NewSet takes the task that calls Tick, and wakes it to repeat work.
func NewSet(h *host.Host, task *work.Task) *Set {
	return &Set{s: h, Store: standby.NewStore(h.Store), task: task}
}

// Find returns nil unless this broker has the mirror's checkpointer.
func (ks *Set) Find(mirror string) *Checkpointer { return ks.byName[mirror] }

func (ks *Set) live() (ids []wire.UUID) {
	image := ks.s.Image()
	for item := range image.Items(meta.MirrorsTable, "") {
		if rec := meta.ReadRecord(item); needsCheckpointer(rec) {
			ids = append(ids, rec.ID)
		}
	}
	return ids
}

// Tick starts and stops checkpointers for the mirrors of an image, which are in order.
func (ks *Set) Tick(image *coord.Image, mirrors []*upstream.Instance) {
	s := ks.s
	state, next := image.Partition(meta.StorePartition), map[string]*Checkpointer{}
	leads := state != nil && state.Leader == s.Node
	for _, r := range mirrors {
		k := ks.byName[r.Name]
		if !leads || !needsCheckpointer(r.Record) {
			continue
		}
		if k == nil || k.stopped || k.epoch != state.LeaderEpoch || k.r.ID != r.ID {
			k = start(r, ks.Store, state.LeaderEpoch, k)
		}
		k.follow(r)
		next[r.Name] = k
	}
	for _, name := range slices.Sorted(maps.Keys(ks.byName)) {
		if k := ks.byName[name]; next[name] != k {
			k.stop()
		}
	}
	ks.byName = next
	switch version := image.TableVersion(meta.MirrorsTable); {
	case ks.busy || s.Closed.Load():
	case state == nil && s.Controller() == s.Node && len(ks.live()) > 0:
		ks.busy = true
		s.GoCommit(s.Submit, coord.CreateInternalTopic{ID: coord.MirrorsTopic}, func(error) { ks.busy = false })
	case leads && ks.retained != version:
		ks.busy = true
		ks.Store.Retain(ks.live, s.Then(func(err error) {
			if ks.busy = false; err == nil {
				ks.retained = version
			}
			ks.task.WakeAt(s.Now().Mono + host.TickEvery)
		}))
	}
}
