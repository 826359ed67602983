package backup

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// reportDryUpload ends the dry run of a backup, which has stored no chunks but its holes.
func (d *driver) reportDryUpload() error {
	uploaded, err := d.repo.Uploaded(d.job.ID)
	var holes holeList
	for _, p := range d.plan.partitions {
		d.noteLostChunks(&holes, p, p.Usable(uploaded[p.ID]))
	}
	if holes.count > 0 && !d.job.Request.SkipDamaged {
		err = errDamagedLog(holes.Holes[0])
	}
	return cmp.Or(d.saveHoles(holes), err)
}

// rehearseRestore finds, in a dry run, what a restore would meet only after it has created its topics.
func (d *driver) rehearseRestore() error {
	if !d.job.DryRun {
		return nil
	}
	image := d.s.Node.Image()
	live := d.s.Node.LiveNodes(image)
	restored, err := d.previewTopics(image, live)
	if err != nil {
		return err
	}
	var needed, free int64
	for _, p := range d.plan.partitions {
		if t := restored.TopicByID(d.plan.local(p).Topic); t != nil && !t.Config.Tiered {
			for _, c := range p.Chunks {
				needed += c.Size * int64(len(t.States[0].Replicas))
			}
		}
	}
	reports, err := d.broadcast(live, probeOrder{d.envelope(image)})
	for _, r := range reports {
		free += r.Free
	}
	if err == nil && needed > free {
		err = invalid("the replicas need %d bytes, and the disks have %d below disk-refuse", needed, free)
	}
	return err
}

// previewTopics creates all topics in a copy of the metadata, since they share its limits.
func (d *driver) previewTopics(image *coord.Image, live []wire.NodeID) (_ *coord.Image, err error) {
	isDown := func(node wire.NodeID) bool { return !slices.Contains(live, node) }
	for _, c := range d.imports(coord.ImportCheck) {
		c.Step = coord.ImportBegin
		if image, err = image.Preview(c, d.s.Node.Now()); err != nil {
			return nil, err
		}
		t := image.TopicByID(c.ID)
		for _, p := range t.States {
			up := slices.DeleteFunc(slices.Clone(p.Replicas), isDown)
			if len(up) < int(t.Config.MinISR) {
				return nil, invalid("topic %s needs %d running replicas, and would have %d", t.Name, t.Config.MinISR, len(up))
			}
			if !image.CanCommit(t, p, up) {
				return nil, invalid("topic %s needs running replicas in %d racks; lower min.insync.racks", t.Name, t.MinRacks(p))
			}
		}
	}
	return image, nil
}

// probe checks that this broker can read the backup, and reports its free space.
func (s *Service) probe(o probeOrder) (result report, _ error) {
	j := &s.state().Job
	if j.Job.Job != o.Job {
		return result, errStale
	}
	r, err := s.open(s.ctx, j.URL)
	if err == nil {
		r.Key = j.Key
		err = r.Probe(j.ID, j.Plan)
	}
	if err != nil {
		return result, invalid("all brokers need access to %s: %v", j.URL, err)
	}
	refuse := int64(cmp.Or(s.Data.Admission.Defaults().Watermarks.Refuse, 100))
	for _, dir := range s.Node.Dirs().Open() {
		if total, free, err := dir.FS().Space(dir.Path()); err == nil && dir.Failed() == nil {
			result.Free += max(total/100*refuse-(total-free), 0)
		}
	}
	return result, nil
}
