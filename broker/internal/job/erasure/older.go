package erasure

import (
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

var errTooManyOlder = errors.New("its keys have more older values than the erasure can list; they stay until the copy follows its source again, or you delete it for good")

// A searchID names the search of one erasure for older values in one partition.
type searchID struct {
	erasure   string
	partition wire.PartitionID
}

// A searchResult is kept of a search whose records did not fit, so that the log is not read again and again.
type searchResult struct {
	count int           // a lower bound of the older values
	until time.Duration // on the monotonic clock; compaction, retention and other erasures may lower the count
}

const searchResultLife = time.Hour

// isOrphaned reports whether a part is in a mirror's copy that has stopped following its source.
// A copy is compacted only up to its cut, which then stands still.
func isOrphaned(image *coord.Image, p erased.Part) bool {
	_, note := erased.Note(image, p.Erasure, erased.CopySubject(p.Topic))
	t := image.TopicByID(p.Partition.Topic)
	return note.Version != 0 && t != nil && t.Config.Mirror == coord.MirrorTarget
}

// partsOf returns the parts of the search's partition, the number of older values in those, and how many more the erasure takes.
func (id searchID) partsOf(image *coord.Image) (parts []erased.Part, listed, room int) {
	room = wire.MaxErased
	for p := range erased.Parts(image, id.erasure) {
		if p.Older {
			room -= p.Stored
		}
		if p.Partition == id.partition {
			if parts = append(parts, p); p.Older {
				listed += p.Stored
			}
		}
	}
	return parts, listed, max(room, 0)
}

// eraseOlderValues returns the operations that add to the erasure of a job the earlier records of its keys.
// An erasure takes about wire.MaxErased of those, and none while unfinished erasures fill the tables.
func (w *replicaWorker) eraseOlderValues(co *task.Coro, image *coord.Image, j job, v *repl.View) ([]coord.Op, error) {
	id := searchID{j.parts[0].Erasure, j.replica.ID()}
	parts, listed, room := id.partsOf(image)
	if _, err := w.forgetOps(image, id.erasure); err != nil {
		room = 0
	}
	if last := w.oversized[id]; w.Node.Now().Mono < last.until && last.count > listed+room {
		return nil, errTooManyOlder
	}
	known, read := erased.RecordsOf(parts), 0
	older, err := v.Log.OlderValues(erased.RecordsOf(j.parts), v.Stable, len(known)+room+1, func(bytes int) {
		if read += bytes; read >= stepBytes {
			w.Purger.Throttle(co, j.replica.Dir(), int64(read))
			read = 0
		}
	})
	if err != nil {
		return nil, err
	}
	if older = slices.DeleteFunc(older, known.Has); len(older) > room {
		w.oversized[id] = searchResult{listed + len(older), w.Node.Now().Mono + searchResultLife}
		return nil, errTooManyOlder
	}
	image = w.Node.Image() // other replicas have searched meanwhile
	parts, _, room = id.partsOf(image)
	if older = slices.DeleteFunc(older, erased.RecordsOf(parts).Has); len(older) == 0 {
		return nil, nil
	}
	if len(older) > room || w.MakeSpace(image, id.erasure) != nil {
		return nil, errTooManyOlder
	}
	like := erased.Part{Erasure: id.erasure, Partition: id.partition, Topic: j.parts[0].Topic, Older: true}
	return erased.AddOps(image, erased.NewParts(like, older)), nil
}
