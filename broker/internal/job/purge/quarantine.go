package purge

import (
	"fmt"
	"path"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/wire"
)

const listEvery = time.Minute

// A quarantined is a folder of records that a partition has given up. It may be their
// only copy, so only an operator deletes it.
type quarantined struct {
	path string
	id   wire.PartitionID
	from wire.Offset // 0 if the name does not tell
}

// listQuarantine waits for the disk. The names are those of storage.Dir.QuarantineTail and its kin.
func (w *worker) listQuarantine() {
	dir := path.Join(w.dir.Path(), "quarantine")
	entries, _ := w.dir.FS().ReadDir(dir) // a failed directory has its own finding
	var copies []quarantined
	for _, e := range entries {
		q := quarantined{path: path.Join(dir, e.Name)}
		if n, _ := fmt.Sscanf(e.Name, "%d-%d-lost-%d", &q.id.Topic, &q.id.Partition, &q.from); n >= 2 && e.Dir {
			copies = append(copies, q)
		}
	}
	w.copies.Store(&copies)
}

func (w *worker) reportQuarantine(r *health.Report) {
	copies := w.copies.Load()
	if copies == nil {
		return
	}
	image := w.Image()
	for _, q := range *copies {
		if mark, _ := image.Get(table, q.id.String()); image.Partition(q.id) == nil || markOf(mark) > q.from {
			r.Warning("purge_overdue", q.path+" may hold trimmed records or those of a deleted topic, until you remove it",
				"teralog log dump --records "+health.Quote(q.path))
		}
	}
}
