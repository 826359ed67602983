package backup

import (
	"errors"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A snapshot is the content of a stored erasure.
type snapshot struct {
	Header erased.Header  `json:"header"`
	Parts  []snapshotPart `json:"parts"`
}

type snapshotPart struct {
	Value    []byte `json:"value"` // as in the metadata
	Finished bool   `json:"finished,omitzero"`
}

// snapshotOf repeats the parts of a restored topic for each id that the topic has in backups.
func snapshotOf(image *coord.Image, h erased.Header) snapshot {
	s := snapshot{Header: h}
	for p := range erased.Parts(image, h.ID) {
		if len(p.Records().Within(0, math.MaxInt64)) == 0 { // a restored cluster uses the ids of delayed records again
			continue
		}
		for _, id := range append(sourcesOf(image, p.Partition.Topic), p.Partition.Topic) {
			p.Partition.Topic = id
			s.Parts = append(s.Parts, snapshotPart{p.Encode(), p.Finished})
		}
	}
	return s
}

// A knownErasure is one that may concern a backup.
type knownErasure struct {
	erased.Header
	parts []erased.Part
}

func (s snapshot) decode(id string) knownErasure {
	e := knownErasure{Header: s.Header}
	e.ID, e.Version = id, 0
	for _, stored := range s.Parts {
		p := erased.PartOf(coord.Item{Key: id, Value: stored.Value})
		p.Finished = stored.Finished
		e.parts = append(e.parts, p)
	}
	return e
}

// erasuresOf returns the erasures whose records a backup may hold, less some that it does not read: those in the
// store, and those of this cluster that may not be there yet. r has the backup's key. It blocks.
func (s *Service) erasuresOf(r repo.Repo, url, backup string, without []string) (all []knownErasure, _ error) {
	image := s.Node.Image() // before the listing, which thus has what the image calls stored
	stored, _, err := r.Erasures(repo.Series(backup))
	if err != nil {
		return nil, err
	}
	for _, id := range without {
		if _, own := erased.Find(image, id); !own && !slices.ContainsFunc(stored, func(e repo.Erasure) bool { return e.ID == id }) {
			return nil, invalid("there is no erasure %.60q; a dry run names those that apply", id)
		}
	}
	index := map[string]int{}
	add := func(e knownErasure) {
		if i, seen := index[e.ID]; seen {
			all[i].parts = append(all[i].parts, e.parts...)
		} else if !slices.Contains(without, e.ID) {
			index[e.ID], all = len(all), append(all, e)
		}
	}
	for _, e := range stored {
		if !e.Concerns(backup) || slices.Contains(without, e.ID) {
			continue
		}
		content, err := readErasure(r, e)
		if err != nil {
			return nil, err
		}
		add(content.decode(e.ID))
	}
	l := findLocation(image, url)
	if !slices.Contains(l.Series, repo.Series(backup)) {
		l.Stored = 0
	}
	for _, h := range changedSince(image, l.Stored) {
		add(snapshotOf(image, h).decode(h.ID))
	}
	return all, nil
}

func readErasure(r repo.Repo, e repo.Erasure) (content snapshot, _ error) {
	err := r.ReadErasure(e, &content)
	switch {
	case e.Key == 0 && r.Key != 0:
		err = wire.Errorf(wire.CodeCorrupt, "backup object %s is plain although the backup is encrypted, so it may be forged", e.Name())
	case e.Through == repo.Unfinished && errors.Is(err, wire.CodeCorrupt):
		if current, _, listErr := r.Erasures(e.Series); listErr != nil || !slices.Contains(current, e) {
			return content, waiting("erasure %s is being stored", e.ID)
		}
	}
	return content, err
}

// dropErased keeps a new backup from sharing those chunks of its parent that may hold erased records.
func dropErased(m *repo.Manifest, erasures []knownErasure) {
	byPartition := partsByPartition(erasures)
	for _, p := range m.Partitions() {
		records := erased.RecordsOf(byPartition[p.ID])
		p.Chunks = slices.DeleteFunc(p.Chunks, func(c repo.Chunk) bool { return len(records.Within(c.Base, c.End)) > 0 })
	}
}

func partsByPartition(erasures []knownErasure) map[wire.PartitionID][]erased.Part {
	all := map[wire.PartitionID][]erased.Part{}
	for _, e := range erasures {
		for _, p := range e.parts {
			all[p.Partition] = append(all[p.Partition], p)
		}
	}
	return all
}
