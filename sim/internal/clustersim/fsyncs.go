package clustersim

import (
	"regexp"
	"strings"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
)

// A task may take so many fsyncs, and some more for each segment whose files it syncs or removes.
const fsyncsPerTask, fsyncsPerSegment = 12, 4

var (
	partitionFolder = regexp.MustCompile(`^.*/partition-\d+`)
	segmentFile     = regexp.MustCompile(`/\d{20}\.`)
)

// An fsyncSeries is what one task of a partition has waited for so far.
type fsyncSeries struct {
	task     *repl.Task
	folder   string // of the first partition whose file it has synced
	fsyncs   int
	segments map[string]bool // of which it has synced or removed a file
}

// afterDiskOp sees each operation of the process on its disk.
func (p *process) afterDiskOp(op vfs.Op) {
	if p.c.standalone() {
		p.c.durability.noteOp(op)
	}
	p.checkFsyncs(op)
	if hook := p.afterSync; hook != nil && (op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncVolume) {
		p.afterSync = nil
		hook(op)
	}
}

// checkFsyncs verifies that the fsyncs for which a partition waits grow neither with
// the other partitions, nor with more than the segments that it works on.
func (p *process) checkFsyncs(op vfs.Op) {
	synced := op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpSyncVolume
	if !synced && op.Kind != vfs.OpRemove || p.b == nil || p.b.Set() == nil {
		return
	}
	c, s, task := p.c, &p.series, p.b.Set().Task()
	// Only a manual broker syncs audit events on the goroutine that records them.
	if task == nil || !p.setsFences(task) || strings.HasPrefix(op.Name, dataDir+"/audit-") {
		return
	}
	if task != s.task {
		*s = fsyncSeries{task: task, segments: map[string]bool{}}
	}
	if base := segmentFile.FindString(op.Name); base != "" {
		s.segments[base] = true
	}
	if !synced {
		return
	}
	s.fsyncs++
	switch folder := partitionFolder.FindString(op.Name); {
	case op.Kind == vfs.OpSyncVolume:
		c.Violate("node %d: the %s of %v waits for a syncfs", p.id, task.What, task.Name)
	case s.fsyncs > fsyncsPerTask+fsyncsPerSegment*len(s.segments):
		c.Violate("node %d: the %s of %v waits for %d fsyncs, for %d segments", p.id, task.What, task.Name, s.fsyncs, len(s.segments))
	case s.folder == "":
		s.folder = folder
	case folder != "" && folder != s.folder:
		c.Violate("node %d: the %s of %v waits for fsyncs in both %s and %s", p.id, task.What, task.Name, s.folder, folder)
	}
}

// setsFences reports whether the task's log can change without waiting for the whole journal.
// That takes the feature level, and space for a file.
func (p *process) setsFences(task *repl.Task) bool {
	replica := p.b.Set().Replica(task.ID)
	return replica != nil && replica.Dir().Level() >= feature.JournalFences && p.c.Seen["full disk"] == 0
}
