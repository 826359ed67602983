package coord

import (
	"log/slog"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
)

// ErrDamaged says that metadata that was once durable cannot be read, and no other
// node can replace it. The node does not start, since it would forget topics and
// take their records for orphans. Nothing on disk is changed.
var ErrDamaged = raftstore.ErrDamaged

// OpenStore opens what Raft must not forget in metadata/ of a data directory, or
// makes it if the directory is empty, for a node that is one of several: what is
// damaged here another one can mend. It belongs to one goroutine.
func OpenStore(dir *storage.Dir, self raft.Peer, say *slog.Logger, now mem.Now) (raft.Store, error) {
	m, err := raftstore.Open(dir, self, false, say, now)
	if err != nil {
		return nil, err
	}
	if err := dir.Recovered(); err != nil {
		m.Abandon()
		return nil, err
	}
	return m, nil
}
