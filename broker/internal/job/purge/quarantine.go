package purge

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/wire"
)

const (
	listEvery = time.Minute
	// A directory's quarantine is reported from that size, or from so many folders.
	largeQuarantineBytes   = 1 << 30
	largeQuarantineFolders = 1000
)

// A quarantined is a folder of records that a partition has given up. It may be their
// only copy, so only an operator deletes it.
type quarantined struct {
	path  string
	id    wire.PartitionID
	from  wire.Offset // 0 if the name does not tell
	bytes int64
}

// listQuarantine waits for the disk. The names are those of storage.Dir.QuarantineTail and its kin.
func (w *worker) listQuarantine() {
	dir := path.Join(w.dir.Path(), "quarantine")
	entries, _ := w.dir.FS().ReadDir(dir) // a failed directory has its own finding
	var copies []quarantined
	for _, e := range entries {
		q := quarantined{path: path.Join(dir, e.Name)}
		if n, _ := fmt.Sscanf(e.Name, "%d-%d-lost-%d", &q.id.Topic, &q.id.Partition, &q.from); n >= 2 && e.Dir {
			files, _ := w.dir.FS().ReadDir(q.path)
			for _, f := range files {
				q.bytes += f.Size
			}
			copies = append(copies, q)
		}
	}
	w.copies.Store(&copies)
}

// Quarantined returns the files and folders with bytes that partitions have given up, also deleted ones. It waits for the disks.
func (s *Service) Quarantined() (map[wire.PartitionID][]string, error) {
	paths := map[wire.PartitionID][]string{}
	for _, w := range s.workers.Values() {
		dir := path.Join(w.dir.Path(), "quarantine")
		entries, err := w.dir.FS().ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			var id wire.PartitionID
			if _, err := fmt.Sscanf(e.Name, "%d-%d-", &id.Topic, &id.Partition); err == nil {
				paths[id] = append(paths[id], path.Join(dir, e.Name))
			}
		}
	}
	return paths, nil
}

func (w *worker) quarantineBytes() (bytes int64) {
	if copies := w.copies.Load(); copies != nil {
		for _, q := range *copies {
			bytes += q.bytes
		}
	}
	return bytes
}

func (w *worker) reportQuarantine(r *health.Report) {
	copies := w.copies.Load()
	if copies == nil {
		return
	}
	if bytes := w.quarantineBytes(); bytes >= largeQuarantineBytes || len(*copies) >= largeQuarantineFolders {
		cause := fmt.Sprintf("%s/quarantine holds %d MiB in %d folders, which no broker deletes; save the records that you need, and remove them",
			w.dir.Path(), bytes>>20, len(*copies))
		r.Warning("quarantine_large", cause, "teralog log dump --records "+health.Quote((*copies)[0].path))
	}
	image := w.Image()
	for _, q := range *copies {
		if mark, _ := image.Get(table, q.id.String()); image.Partition(q.id) == nil || markOf(mark) > q.from {
			r.Warning("purge_overdue", q.path+" may hold trimmed records or those of a deleted topic, until you remove it",
				"teralog log dump --records "+health.Quote(q.path))
		}
	}
}
