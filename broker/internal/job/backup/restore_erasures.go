package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// A restore thins batches as it downloads them (thin.go). Before the topics open, the erasures also enter the
// metadata as unfinished ones. Package erasure then removes what no download can: pending retries, the dead
// letters of strict queues, and the records of an erasure that was made meanwhile or waits for a hold.

const (
	// sweepWait bounds how long a restore waits for that, since it can no longer be cancelled.
	sweepWait        = time.Minute
	maxNamedErasures = 100
)

// planErasures are the erasures that apply to a restore.
type planErasures struct {
	all                   []knownErasure
	parts                 map[wire.PartitionID][]erased.Part // by the partition's id in the backup
	origins, sweptOrigins copyOrigins                        // the latter only of finished erasures
	// strictLetters has the dead-letter topics of strict queues. Unless a part names such a letter, it is left to a discard, which lets its key go on.
	strictLetters map[string]bool
}

func holdsCopies(t *repo.Topic) bool {
	return wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)
}

// loadErasures blocks.
func (s *Service) loadErasures(r repo.Repo, j *job, p *plan) (*planErasures, error) {
	all, err := s.erasuresOf(r, j.URL, j.ID, j.Request.WithoutErasures)
	if code := wire.CodeOf(err); code == wire.CodeCorrupt || code == wire.CodeStoreKey {
		return nil, fmt.Errorf("%w; --without-erasure restores without it, and brings its records back", err)
	}
	if err != nil {
		return nil, err
	}
	x := &planErasures{origins: copyOrigins{}, sweptOrigins: copyOrigins{}}
	withCopies := slices.ContainsFunc(p.Topics, holdsCopies)
	ids := map[string]wire.TopicID{}
	for id, name := range p.names {
		ids[name] = id
	}
	for _, e := range all {
		// A mirror's copy that was deleted and copied again has the same records under another id. No other topic has their positions.
		e.parts = slices.Clone(e.parts)
		for i, part := range e.parts {
			if _, inBackup := p.names[part.Partition.Topic]; !inBackup && part.Stored > 0 {
				e.parts[i].Partition.Topic = cmp.Or(ids[part.Topic], part.Partition.Topic)
			}
		}
		applies := false
		for _, part := range e.parts {
			name, inBackup := p.names[part.Partition.Topic]
			applies = applies || p.partition(part.Partition) != nil
			if !withCopies || part.Older || !slices.Contains(e.Topics, part.Topic) || !inBackup && !p.mayHaveCopiesOf(part.Topic) {
				continue
			}
			for _, r := range part.Records() {
				o := origin{cmp.Or(name, part.Topic), part.Partition.Partition, r.Offset, r.Time}
				if x.origins.add(o, r.AppendTime); e.Phase == erased.Swept {
					x.sweptOrigins.add(o, r.AppendTime)
				}
			}
			applies = true
		}
		if applies {
			x.all = append(x.all, e)
		}
	}
	if x.parts = partsByPartition(x.all); len(x.all) == 0 {
		return x, nil
	}
	if len(j.Request.Topics) == 0 {
		x.strictLetters = strictLetterTopics(p.Manifest)
	}
	return x, s.Node.Image().Require(feature.Erasures, "restoring a backup to which erasures apply")
}

func strictLetterTopics(m *repo.Manifest) map[string]bool {
	names := map[string]bool{}
	for _, item := range m.Items {
		if item.Table == group.SettingsTable && group.DecodeSettings(coord.Item{Value: item.Value}).Strict() {
			names[wire.DeadLetterTopic(item.Key)] = true
		}
	}
	return names
}

// partition returns the restored partition with an id of the backup, or nil.
func (p *plan) partition(id wire.PartitionID) *repo.Partition {
	if t := p.topics[id.Topic]; t != nil && t.ID >= wire.FirstUserTopic && id.Partition >= 0 && int(id.Partition) < len(t.Partitions) {
		return t.Partitions[id.Partition]
	}
	return nil
}

// mayHaveCopiesOf reports whether a restored topic may have retries or dead letters of a topic.
func (p *plan) mayHaveCopiesOf(topic string) bool {
	return slices.ContainsFunc(p.Topics, func(t *repo.Topic) bool {
		if !holdsCopies(t) {
			return false
		}
		origins := p.lineage.Origins(t.Name)
		return slices.Contains(origins, topic) || slices.Contains(origins, wire.Wildcard)
	})
}

// checkErasures names the erasures that apply in the job's warning.
func (d *driver) checkErasures() error {
	x, err := d.s.loadErasures(d.repo, &d.job, d.plan)
	if err != nil || len(x.all)+len(d.job.Request.WithoutErasures) == 0 {
		return err
	}
	var ids []string
	for _, e := range x.all {
		ids = append(ids, e.ID)
	}
	if slices.Sort(ids); len(ids) > maxNamedErasures {
		ids = append([]string{"…"}, ids[len(ids)-maxNamedErasures:]...)
	}
	return d.update(func(st *state) {
		if len(ids) > 0 && !strings.Contains(st.Job.Warning, "of the erasures") { // a repetition may find more
			st.Job.warn(fmt.Sprintf("the restore applies %d of the erasures: %s.", len(x.all), strings.Join(ids, ", ")))
		}
		if without := d.job.Request.WithoutErasures; len(without) > 0 {
			st.Job.warn(fmt.Sprintf("the records of %s come back.", strings.Join(without, ", ")))
		}
	})
}

// importErasures follows the downloads, so it also finds the erasures that they have missed.
func (d *driver) importErasures() error {
	if d.job.Imported {
		return nil
	}
	if err := d.co.Wait(d.s.Node.Barrier); err != nil {
		return err
	}
	x, err := d.s.loadErasures(d.repo, &d.job, d.plan)
	if err != nil || len(x.all) == 0 {
		return err
	}
	var ops []coord.Op
	image := d.s.Node.Image()
	space, forgotten := erased.MaxBytes-erased.Bytes(image), 0
	for _, e := range slices.Backward(x.all) {
		if space <= 0 {
			forgotten++
			continue
		}
		for _, op := range d.importOps(image, e) {
			ops, space = append(ops, op), space-len(op.Key)-len(op.Value)
		}
	}
	if err := d.put(ops); err != nil {
		return err
	}
	return d.update(func(st *state) {
		if st.Job.Imported = true; forgotten > 0 {
			st.Job.warn(fmt.Sprintf("the metadata has no space for %d erasures, so their pending retries may come back.", forgotten))
		}
	})
}

// importOps stores an erasure with the ids and names of the restored topics.
func (d *driver) importOps(image *coord.Image, e knownErasure) (ops []coord.Op) {
	h, known := erased.Find(image, e.ID)
	if !known {
		h = erased.Header{ID: e.ID, User: e.User, Reference: e.Reference, Created: e.Created, Phase: erased.Submitted,
			Interrupted: e.Interrupted || e.Phase == erased.Searching, Unreadable: e.Unreadable}
	}
	added := map[string]bool{}
	for _, p := range e.parts {
		source := d.plan.partition(p.Partition)
		if source == nil {
			if !known && d.wholeCluster() && slices.Contains(e.Topics, p.Topic) && d.plan.mayHaveCopiesOf(p.Topic) { // the search for copies needs the positions
				p.Partition.Topic = 0 // it counts as deleted, also if the topic is restored with fewer partitions
				ops, added[p.Key()] = append(ops, erased.AddOps(image, []erased.Part{p})...), true
				h.Topics = slices.Compact(slices.Sorted(slices.Values(append(h.Topics, p.Topic))))
			}
			continue
		}
		t := image.TopicByID(d.plan.local(source).Topic)
		// An erasure that was finished before the topic was created needs no new receipt.
		if item, _ := image.Get(sourcesTable, sourceKey(d.plan.local(source).Topic)); t == nil || h.Phase == erased.Swept && h.Version < item.Version {
			continue
		}
		if !known && slices.Contains(e.Topics, p.Topic) && !slices.Contains(h.Topics, t.Name) {
			h.Topics = append(h.Topics, t.Name)
		}
		like := erased.Part{Erasure: e.ID, Partition: d.plan.local(source), Topic: t.Name, CompactTo: min(p.CompactTo, source.End), Older: p.Older}
		for _, part := range erased.NewParts(like, restoredRecords(p, source)) {
			if added[part.Key()] {
				continue
			}
			added[part.Key()] = true
			add := erased.AddOps(image, []erased.Part{part})
			if len(add) > 0 && p.Finished && t.Config.Held() { // it was thinned, and the hold would keep it open
				add = erased.FinishOps(image, part, t.States[source.ID.Partition].Replicas)[1:]
			}
			ops = append(ops, add...)
		}
	}
	if len(added) == 0 {
		return nil
	}
	if !known && e.Phase == erased.Swept {
		ops = append(ops, erased.NoteOp(e.ID, wire.ErasureStatement{Subject: importSubject(d.job.URL), Detail: "the erasure came with backup " + d.job.ID}))
	}
	if len(h.Topics) == 0 {
		h.Topics = e.Topics
	}
	h.Phase, h.Urgent = min(h.Phase, erased.Submitted), true
	return append(ops, h.Op())
}

// restoredRecords keeps the positions that a restored partition lacks only to recognize their copies.
func restoredRecords(p erased.Part, source *repo.Partition) wire.ErasedRecords {
	records := p.Records()
	for i, r := range records {
		if r.Offset < source.Start || r.Offset >= source.End {
			records[i].AppendTime = wire.NotStored
		}
	}
	return wire.SortErased(records)
}

func importSubject(url string) string { return "restore from " + normalize(url) }

// isImported reports whether a finished erasure came from a location, which thus has it already.
func isImported(image *coord.Image, id string, l location) bool {
	_, found := image.Get(erased.NotesTable, id+"/"+importSubject(l.URL))
	return found
}

// awaitCleaned keeps the topics closed while their leaders remove the records of an erasure that the downloads have missed.
// It does not wait for a compaction, which may need open topics.
func (d *driver) awaitCleaned() error {
	image, now := d.s.Node.Image(), d.s.Node.Now().Mono
	for p := range erased.Open(image, "") {
		x := erased.ProgressOf(image, p)
		if !restoring(x.Topic) || x.Held() || p.Stored == 0 || p.CompactTo > 0 || x.Of(erased.Replica(x.State, x.State.Leader)).Stage >= erased.Cleaned {
			continue
		}
		if d.cleanDeadline = cmp.Or(d.cleanDeadline, now+sweepWait); now < d.cleanDeadline {
			return waiting("erasure %s is being applied to %s", p.Erasure, p.Topic)
		}
	}
	return nil
}

// awaitSweeps ends a restore, unless clients that start now could get the dead letter of an erased record.
func (d *driver) awaitSweeps() error {
	if !d.job.Imported || !d.wholeCluster() || !slices.ContainsFunc(d.plan.Topics, holdsCopies) {
		return d.end()
	}
	now := d.s.Node.Now().Mono
	d.sweepDeadline = cmp.Or(d.sweepDeadline, now+sweepWait)
	for h := range erased.Headers(d.s.Node.Image()) {
		if h.Phase == erased.Swept {
			continue
		}
		if now < d.sweepDeadline {
			d.nextTurn = now + maxPause
			return nil
		}
		return d.update(func(st *state) {
			st.Job.warn("some erasures are not finished; see `teralog erasure ls` before you start the clients.")
			st.end(d.s.Node.Now().Wall)
		})
	}
	return d.end()
}
