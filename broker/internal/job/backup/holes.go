package backup

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

const (
	holesKey = "holes" // a holeList
	// digestsKey lists the damaged partitions of the latest restore that skips damage:
	//
	//	| index in the plan u32 | scan.digest u32 | …
	digestsKey = "damaged"

	maxHoleBytes = coord.MaxValueBytes - 256

	damagedInCluster = "the records were damaged in the cluster"
)

// A holeList has as many of a job's holes as fit a metadata item.
type holeList struct {
	Job          string
	Holes        []backupapi.Hole
	count, bytes int // of all
}

func holeIn(p *repo.Partition, from, to wire.Offset, cause string) backupapi.Hole {
	return backupapi.Hole{Topic: p.Topic.Name, Partition: p.ID.Partition, From: from, To: to, Cause: cause}
}

func (d *driver) noteHoles(l *holeList, holes ...backupapi.Hole) {
	for _, h := range holes {
		d.s.Log.Warn("a backup has a hole", "backup", d.job.ID, "topic", h.Topic, "part", h.Partition,
			"offset", h.From, "last", h.To-1, "cause", h.Cause)
		l.count++
		if l.bytes += len(encode(h)); l.bytes <= maxHoleBytes {
			l.Holes = append(l.Holes, h)
		}
	}
}

func (d *driver) noteLostChunks(l *holeList, p *repo.Partition, chunks []repo.Chunk) {
	for _, c := range chunks {
		if c.Kind == repo.Lost {
			d.noteHoles(l, holeIn(p, c.Base, c.End, damagedInCluster))
		}
	}
}

func (d *driver) putItem(key string, value []byte) error {
	return d.submit(func(guard coord.Op) coord.Command {
		return coord.Put{Ops: []coord.Op{{Table: table, Key: key, Value: value}, guard}}
	})
}

func (d *driver) saveHoles(l holeList) error {
	if l.count == 0 {
		return nil
	}
	l.Job = d.job.Job.Job
	if err := d.putItem(holesKey, []byte(encode(l))); err != nil {
		return err
	}
	return d.update(func(st *state) {
		h := l.Holes[0]
		st.Job.Holes = l.count
		st.Job.warn(fmt.Sprintf("records are missing: hole 1 of %d is offsets %d to %d of %s/%d.",
			l.count, h.From, h.To-1, h.Topic, h.Partition))
	})
}

func (s *Service) holesOf(job string) []backupapi.Hole {
	var l holeList
	item, _ := s.Node.Image().Get(table, holesKey)
	if json.Unmarshal(item.Value, &l) != nil || l.Job != job {
		return nil
	}
	return l.Holes
}

// reportUpload follows seal.
func (d *driver) reportUpload() error {
	var holes holeList
	chunks := 0
	for _, p := range d.plan.partitions {
		d.noteLostChunks(&holes, p, p.Chunks)
		chunks += len(p.Chunks)
	}
	if err := d.saveHoles(holes); err != nil {
		return err
	}
	return d.update(func(st *state) {
		st.Job.Phase, st.Partitions, st.Chunks = cleaning, len(d.plan.partitions), chunks
	})
}

// saveDigests follows the verification with which a restore that skips damage begins.
func (d *driver) saveDigests() error {
	switch digests := d.verifier.digests; {
	case len(digests) > coord.MaxValueBytes:
		return invalid("over %d partitions are damaged; restore fewer at a time with --topics", coord.MaxValueBytes/8)
	case d.job.DryRun:
		return nil
	default:
		return d.putItem(digestsKey, digests)
	}
}

// reportedDamage returns the digest of the transfer's partition, if the job skips damage in it.
func (t *transfer) reportedDamage() (digest uint32, ok bool) {
	item, _ := t.s.Node.Image().Get(table, digestsKey)
	for r := wire.NewReader(item.Value); t.job.Request.SkipDamaged && r.Left() >= 8; {
		if index, digest := r.U32(), r.U32(); int(index) == t.index {
			return digest, true
		}
	}
	return 0, false
}

// suggestSkipping adds the way out to an error about a damaged chunk.
func suggestSkipping(err error) error {
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeCorrupt {
		return wire.Errorf(e.Code, "%s; a new restore with --skip-damaged saves the rest", e.Message)
	}
	return err
}

func errDamagedLog(h backupapi.Hole) error {
	const format = "offsets %d to %d of %s/%d are damaged, and no replica has them; " +
		"`teralog backup create --skip-damaged` saves the rest"
	return wire.Errorf(wire.CodeCorrupt, format, h.From, h.To-1, h.Topic, h.Partition)
}
