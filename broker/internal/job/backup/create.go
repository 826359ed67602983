package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/wire"
)

const (
	maxRecuts = 20
	// A last chunk below smallChunk is uploaded again with the new records, so that a
	// slow partition does not gain an object with every backup.
	smallChunk = 1 << 20
)

var errPlainBackup = invalid("the backup began before store-key-file was set, and is not encrypted; start another")

func (d *driver) create() error {
	switch key := d.s.Store.Keys.Current(); {
	case d.job.Key == 0 && key != 0 && d.job.Phase == starting:
		return d.chooseKey(key)
	case d.job.Key == 0 && key != 0:
		return errPlainBackup
	}
	if d.job.Phase == volatile || d.job.Phase == copying {
		return d.upload()
	}
	switch all, err := d.repo.List(); {
	case err != nil:
		return err
	case slices.ContainsFunc(all, func(e repo.Entry) bool { return e.ID == d.job.ID && e.Manifest != 0 }):
		return d.endRevived()
	case d.job.Phase == starting:
		begin := func() error { return d.repo.Begin(d.job.ID) }
		return d.steps(d.claimSeries, begin, func() error { return d.recordLocation(all) }, d.enter(unready))
	case d.job.Phase == unready:
		return d.steps(d.checkReady, d.enter(cutting))
	case d.checkReady() != nil:
		d.mirrorCutsDeadline = 0
		return d.steps(d.enter(unready))
	default:
		return d.takeCut(all)
	}
}

// chooseKey fixes the key of all objects that the backup writes, whatever rotations follow.
func (d *driver) chooseKey(key objstore.KeyID) error {
	if err := d.s.Store.Keys.Writable(); err != nil {
		return err
	}
	return d.update(func(st *state) { st.Job.Key = key })
}

// endRevived ends a job whose backup is complete, which metadata that has gone back does
// not know. A new cut would replace the very records that the cluster has lost. Since
// the logs may differ from the backup, it becomes no parent.
func (d *driver) endRevived() error {
	return d.update(func(st *state) {
		parents := st.Parents
		st.end(d.s.Node.Now().Wall)
		st.Parents = parents
	})
}

func (d *driver) upload() error {
	err := d.steps(d.loadPlan, d.pollUploads, d.advance)
	if !errors.Is(err, wire.CodeTruncated) {
		return err
	}
	if d.job.Recuts == maxRecuts {
		return invalid("gave up after %d cuts: %v", maxRecuts+1, err)
	}
	d.mirrorCutsDeadline = 0
	d.s.Log.Info("a backup takes a new cut", "backup", d.job.ID, "err", err)
	return d.update(func(st *state) { st.Job.Phase, st.Job.Recuts = cutting, st.Job.Recuts+1 })
}

// claimSerial gives this driver the sole right to the next name of a plan or a manifest.
func (d *driver) claimSerial() error { return d.update(func(st *state) { st.Job.Serial++ }) }

func (d *driver) takeCut(all []repo.Entry) error {
	c := d.newCut()
	m, err := c.take()
	if err != nil {
		return err
	}
	warnings := applyMirrorCuts(m, c.mirrors)
	err = d.steps(
		func() error { return d.keepLastBeforeLoss(all) },
		func() error { return d.inherit(m, all) },
		d.claimSerial,
		func() error { return d.repo.PutPlan(m, d.job.Serial) },
	)
	if err != nil {
		return err
	}
	more, err := d.lifetimeWarnings(m)
	if err != nil {
		return err
	}
	warnings = append(warnings, more...)
	return d.update(func(st *state) {
		j := &st.Job
		j.Phase, j.Plan, j.Partitions = volatile, j.Serial, len(m.Partitions())
		j.replaceCutWarning(strings.Join(warnings, " "))
	})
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
		if (e.Key == 0) != (d.job.Key == 0) { // an encrypted backup has no plain part
			return nil
		}
		parent, err := d.repo.Of(e).Manifest(e.ID, e.Manifest)
		var erasures []knownErasure
		if err == nil {
			erasures, err = d.s.erasuresOf(d.repo.Of(e), d.job.URL, e.ID, nil)
		}
		if err == nil {
			share(parent, m, d.job.Request.SkipDamaged)
			dropErased(m, erasures)
			err = d.repo.DropMissing(m.Partitions())
		}
		if unusable(err) {
			d.s.Log.Warn("the previous backup is damaged or archived, so its records are uploaded again", "err", err)
			return nil
		}
		if err == nil {
			err = d.checkKeys(m.Partitions())
		}
		if errors.Is(err, wire.CodeStoreKey) {
			return fmt.Errorf("%w; put the key back, or share nothing with `backup create --full`", err)
		}
		return err
	}
	return nil
}

// checkKeys fails unless this broker has the keys of all chunks.
func (d *driver) checkKeys(partitions []*repo.Partition) error {
	checked := map[objstore.KeyID]bool{}
	for _, p := range partitions {
		for _, c := range p.Chunks {
			if checked[c.KeyID] {
				continue
			}
			if err := d.s.Store.Keys.Check(c.Key(p.ID)); err != nil {
				return err
			}
			checked[c.KeyID] = true
		}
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

func (d *driver) pollUploads() error {
	for i, p := range d.plan.partitions {
		if d.done.has(i) {
			continue
		}
		if p.Start == p.End || p.Topic.Volatile && d.job.Phase == copying {
			d.done.add(i)
		}
	}
	return d.poll(d.s.Node.Image())
}

func (d *driver) advance() error {
	held := false
	for i, p := range d.plan.partitions {
		held = held || p.Topic.Volatile && !d.done.has(i)
	}
	switch {
	case d.copied() && d.job.DryRun:
		return d.steps(d.reportDryUpload, d.enter(cleaning))
	case d.copied():
		return d.steps(d.claimSerial, d.claimSeries, d.seal, d.reportUpload)
	case d.job.Phase == volatile && !held:
		return d.steps(d.enter(copying))
	}
	return nil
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
