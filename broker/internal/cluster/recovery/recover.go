package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A Request asks for a recovery from the directory of a stopped broker.
type Request struct {
	FS       vfs.FS
	Dir      string        // holds the metadata
	Lost     []wire.NodeID // none: the other voters
	Boot     string        // see storage.DirOptions
	Random   wire.UUID
	Now      mem.Now
	Operator string // for the audit trail
}

// Plan changes nothing. It works on a copy in memory, because opening a directory
// counts as a start and removes the mark of a clean stop.
func (r Request) Plan() (*Plan, error) {
	if _, err := r.FS.Stat(path.Join(r.Dir, "metadata")); err != nil {
		return nil, fmt.Errorf("%q holds no metadata; give the broker's metadata-dir, or else its first data directory: %w", r.Dir, err)
	}
	lock, err := r.FS.Lock(path.Join(r.Dir, "lock"))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("stop the broker first: %w", err)
	} else if err != nil {
		return nil, err
	}
	defer lock.Close()
	const root = "data-dir"
	scratch := vfs.NewMemFS(0)
	if err := copyFiles(scratch, root, r.FS, r.Dir, func(name string) bool { return slices.Contains(planFiles, name) }); err != nil {
		return nil, err
	}
	if err := copyFiles(scratch, root+"/metadata", r.FS, path.Join(r.Dir, "metadata"), func(string) bool { return true }); err != nil {
		return nil, err
	}
	r.FS, r.Dir = scratch, root
	return r.run(false)
}

// planFiles are the files outside the metadata log on which a plan depends.
var planFiles = []string{"identity", "running", "clean", "failed", "recovery-points", generationFile, supersededFile}

func copyFiles(dst vfs.FS, to string, src vfs.FS, from string, wanted func(name string) bool) error {
	entries, err := src.ReadDir(from)
	if err = cmp.Or(err, dst.Mkdir(to)); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Dir || !wanted(e.Name) {
			continue
		}
		content, err := readFile(src, path.Join(from, e.Name))
		if err = cmp.Or(err, storage.ReplaceFile(dst, path.Join(to, e.Name), content)); err != nil {
			return err
		}
	}
	return nil
}

// Recover makes the broker the only voter of a new generation. After an interruption
// the broker is as before, or recovered, or refuses to start until Recover has run again.
func (r Request) Recover() (*Plan, error) { return r.run(true) }

func (r Request) run(apply bool) (*Plan, error) {
	node, err := storage.Owner(r.FS, r.Dir)
	if err != nil {
		return nil, err
	}
	level, err := storage.LevelOf(r.FS, r.Dir)
	if err := cmp.Or(err, migrate.CheckRecovery(level)); err != nil {
		return nil, err
	}
	dir, err := storage.OpenDir(r.FS, r.Dir, storage.DirOptions{Node: node, Boot: r.Boot, Reserve: -1, KeepJournal: true})
	if err != nil {
		return nil, err
	}
	defer dir.Abandon()
	old, err := load(dir)
	if err != nil {
		return nil, err
	}
	r.Now = clustertime.Estimate(dir, r.Now)
	s, err := coord.OpenSurvivor(dir, r.Now)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	p, err := newPlan(dir, s, old, r.Lost)
	if err != nil || !apply || !p.Needed {
		return p, err
	}
	// The generation goes first: the old quorum must never see the new log.
	if err := store(dir, generationFile, r.successor(old, dir, s, p).encode()); err != nil {
		return nil, err
	}
	err = s.Recover(p.Lost, r.auditLine(p), r.Now)
	p.Recovered = err == nil
	return p, err
}

func (r Request) successor(old Generation, dir *storage.Dir, s *coord.Survivor, p *Plan) Generation {
	g := Generation{Cluster: old.Cluster, ID: r.Random, Time: max(r.Now.Wall, old.Time+1), Index: s.RecoveryIndex(), Node: p.Node, Dir: dir.ID(), Ancestors: old.Ancestors}
	copy(g.ID[:], idPrefix)
	if s.Index >= old.Index { // else this log has never been part of old
		g.Ancestors = append(g.Ancestors, old.ID)
	}
	for _, node := range p.Survivors {
		g.Survivors = append(g.Survivors, s.Image.Broker(node).Dirs[0].ID)
	}
	return g
}

func (r Request) auditLine(p *Plan) []byte {
	line, _ := json.Marshal(wire.AuditRecord{ // the clock stays within the years that JSON allows
		Time: time.UnixMilli(r.Now.Wall).UTC(), Node: p.Node, Principal: "@local", Action: "cluster.recover", ResourceType: "cluster", Outcome: "ok",
		Detail: fmt.Sprintf("by %s, from term %d and index %d, without nodes %v; %d partitions behind, %d without a replica", r.Operator, p.Term, p.Index, p.Lost, len(p.Behind), len(p.NoReplica)),
	})
	return append(line, '\n')
}
