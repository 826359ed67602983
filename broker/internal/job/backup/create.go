package backup

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/wire"
)

const (
	maxRecuts = 20
	// A last chunk below smallChunk is uploaded again with the new records, so that a
	// slow partition does not gain an object with every backup.
	smallChunk = 1 << 20
)

func (d *driver) create(done func(error)) {
	if d.job.Phase == volatile || d.job.Phase == copying {
		d.upload(done)
		return
	}
	switch all, err := d.repo.List(); {
	case err != nil:
		done(err)
	case slices.ContainsFunc(all, func(e repo.Entry) bool { return e.ID == d.job.ID && e.Manifest != 0 }):
		d.endRevived()(done)
	case d.job.Phase == starting:
		d.sequence(done, do(d.claimSeries), do(func() error { return d.repo.Begin(d.job.ID) }), d.enter(unready))
	case d.job.Phase == unready:
		d.sequence(done, do(d.checkReady), d.enter(cutting))
	case d.checkReady() != nil:
		d.enter(unready)(done)
	default:
		d.takeCut(all, done)
	}
}

// endRevived ends a job whose backup is complete, which metadata that has gone back does
// not know. A new cut would replace the very records that the cluster has lost. Since
// the logs may differ from the backup, it becomes no parent.
func (d *driver) endRevived() step {
	return d.update(func(st *state) {
		parents := st.Parents
		st.end(d.s.Node.Now().Wall)
		st.Parents = parents
	})
}

func (d *driver) upload(done func(error)) {
	d.sequence(func(err error) {
		switch {
		case !errors.Is(err, wire.CodeTruncated):
			done(err)
		case d.job.Recuts == maxRecuts:
			done(invalid("gave up after %d cuts: %v", maxRecuts+1, err))
		default:
			d.s.Log.Info("a backup takes a new cut", "backup", d.job.ID, "err", err)
			d.update(func(st *state) { st.Job.Phase, st.Job.Recuts = cutting, st.Job.Recuts+1 })(done)
		}
	}, do(d.loadPlan), d.pollUploads, d.advance)
}

// claimSerial gives this driver the sole right to the next name of a plan or a manifest.
func (d *driver) claimSerial() step { return d.update(func(st *state) { st.Job.Serial++ }) }

func (d *driver) takeCut(all []repo.Entry, done func(error)) {
	c := d.newCut()
	var m *repo.Manifest
	d.sequence(done,
		c.take,
		do(func() (err error) {
			m, err = c.plan()
			return err
		}),
		func(done func(error)) { d.keepLastBeforeLoss(all, done) },
		do(func() error { return d.inherit(m, all) }),
		d.claimSerial(),
		do(func() error { return d.repo.PutPlan(m, d.job.Serial) }),
		d.update(func(st *state) {
			j := &st.Job
			j.Phase, j.Plan, j.Partitions = volatile, j.Serial, len(m.Partitions())
		}))
}

// inherit gives m the chunks that it can share with the latest backup. Only the metadata
// can name that: after a restore of the data directories, the store has backups of another history.
func (d *driver) inherit(m *repo.Manifest, all []repo.Entry) error {
	if d.job.Request.Full {
		return nil
	}
	for _, id := range d.s.state().Parents {
		e, err := repo.Find(all, id)
		if err != nil || e.Manifest == 0 {
			continue
		}
		parent, err := d.repo.Manifest(e.ID, e.Manifest)
		if err == nil {
			share(parent, m, d.job.Request.SkipDamaged)
			err = d.repo.DropMissing(m.Partitions())
		}
		if errors.Is(err, wire.CodeCorrupt) {
			d.s.Log.Warn("the previous backup is damaged, so its records are uploaded again", "err", err)
			return nil
		}
		return err
	}
	return nil
}

// share passes on no hole, since the log may have been repaired. With keepSmall it spares a small
// last chunk, which may be the only intact copy of its records.
func share(parent, m *repo.Manifest, keepSmall bool) {
	old := map[wire.PartitionID]*repo.Partition{}
	for _, p := range parent.Partitions() {
		old[p.ID] = p
	}
	for _, p := range m.Partitions() {
		if q := old[p.ID]; q != nil {
			p.Chunks = slices.DeleteFunc(p.Usable(q.Chunks), func(c repo.Chunk) bool {
				return c.Kind == repo.Lost || !keepSmall && c.End == q.End && q.End < p.End && c.Size < smallChunk
			})
		}
	}
}

func (d *driver) pollUploads(done func(error)) {
	for i, p := range d.plan.partitions {
		if d.done.has(i) {
			continue
		}
		if p.Start == p.End || p.Topic.Volatile && d.job.Phase == copying {
			d.done.add(i)
		}
	}
	d.poll(d.s.Node.Image(), done)
}

func (d *driver) advance(done func(error)) {
	held := false
	for i, p := range d.plan.partitions {
		held = held || p.Topic.Volatile && !d.done.has(i)
	}
	switch {
	case d.copied() && d.job.DryRun:
		d.sequence(done, d.reportDryUpload, d.enter(cleaning))
	case d.copied():
		d.sequence(done, d.claimSerial(), do(d.claimSeries), do(d.seal), d.reportUpload)
	case d.job.Phase == volatile && !held:
		d.enter(copying)(done)
	default:
		done(nil)
	}
}

// seal writes the manifest. It takes no broker's word: every chunk is one that this one sees in the store.
func (d *driver) seal() error {
	uploaded, err := d.repo.Uploaded(d.job.ID)
	if err != nil {
		return err
	}
	if err := d.repo.DropMissing(d.plan.partitions); err != nil && !errors.Is(err, wire.CodeCorrupt) {
		return err
	}
	for _, p := range d.plan.partitions {
		chain, from, to := p.Chain(p.Available(uploaded[p.ID]), p.Start)
		if from < to {
			return wire.Errorf(wire.CodeTruncated, "the store lacks offsets %d to %d of %v", from, to-1, p)
		}
		p.Chunks = chain
	}
	d.progress.bytes = d.plan.Summary().NewBytes
	return d.repo.PutManifest(d.plan.Manifest, d.job.Serial)
}
