package fetch

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/wire"
)

// CurrentFor is for how long a partition has no lag after a fetch that found nothing more.
const CurrentFor = 2 * pollEvery

// A topic joins the cuts once its copy lags by less than joinLag, since all others then wait for it.
const joinLag = 30 * time.Second

func (p *partition) progress(now int64) wire.MirrorPartition {
	s := p.MirrorPartition
	s.Error = p.problem()
	switch since := max(now-p.lastSynced(), 0); {
	case p.current && since <= CurrentFor.Milliseconds():
		s.LagMillis = 0
	case p.syncedAt > 0:
		s.LagMillis = since
	}
	return s
}

// Progress describes the partitions that this broker leads.
func (r *Fetcher) Progress() (all []wire.MirrorPartition) {
	now := r.Now().Wall
	for _, p := range r.partitions {
		all = append(all, p.progress(now))
	}
	return all
}

// Figures sum up the partitions that this broker leads.
type Figures struct {
	Received, Skipped     int64 // bytes and offsets
	LagRecords, LagMillis int64
	Errors                int    // partitions
	Problem               string // of one that is being retried
	Fatal                 bool   // one cannot continue
	Gap                   string // see meta.FirstGap
}

// Figures visits no partition that rests.
func (r *Fetcher) Figures() Figures {
	f, now := Figures{Received: r.Received, Skipped: r.skipped, Gap: r.gap}, r.Now().Wall
	for _, x := range r.sessions {
		if since := now - x.syncedAt; len(x.resting) > 0 && since > CurrentFor.Milliseconds() {
			f.LagMillis = max(f.LagMillis, since)
		}
	}
	for _, p := range r.awake {
		if p.End >= 0 {
			f.LagRecords += int64(max(p.SourceEnd-p.End, 0))
		}
		f.LagMillis, f.Fatal = max(f.LagMillis, p.progress(now).LagMillis), f.Fatal || p.Fatal
		if p.problem() == "" {
			continue
		}
		f.Errors++
		if f.Problem == "" && r.State != wire.MirrorFailed && r.FailureOf(p.ID) == nil {
			f.Problem = fmt.Sprintf("%s/%d: %s", p.Topic, p.ID.Partition, p.problem())
		}
	}
	return f
}

func appendID(b []byte, id wire.PartitionID) []byte {
	return wire.Append32(wire.Append64(b, id.Topic), id.Partition)
}

func readID(r *wire.Reader) wire.PartitionID {
	return wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
}

// AppendProgress encodes how far the loaded partitions of some topics have been copied. No topics stand for all.
func (r *Fetcher) AppendProgress(b []byte, topics []string) []byte {
	if len(topics) == 0 {
		return appendProgress(b, r.partitions, r.Now().Wall)
	}
	for _, name := range topics {
		_, partitions, _ := splitByTopic(r.partitions, name)
		b = appendProgress(b, partitions, r.Now().Wall)
	}
	return b
}

func appendProgress(b []byte, partitions []*partition, now int64) []byte {
	for _, p := range partitions {
		if p.replica != nil {
			b = meta.AppendOffsets(appendID(b, p.ID), []wire.Offset{p.End, p.replica.View().Stable, p.intactFrom})
			b = wire.AppendBool(b, p.End < p.SourceEnd && p.progress(now).LagMillis >= joinLag.Milliseconds())
		}
	}
	return b
}

// ReadProgress adds the result of AppendProgress to the maps.
func ReadProgress(b []byte, progress map[wire.PartitionID]standby.Progress, lagging map[wire.TopicID]bool) {
	for r := wire.NewReader(b); r.Left() > 0 && r.Err() == nil; {
		id := readID(r)
		progress[id] = standby.Progress{End: wire.Offset(r.Varint()), Stable: wire.Offset(r.Varint()), IntactFrom: wire.Offset(r.Varint())}
		if r.Bool() {
			lagging[id.Topic] = true
		}
	}
}
