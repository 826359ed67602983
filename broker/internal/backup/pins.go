package backup

import (
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/backupapi"
	"github.com/teralog/teralog/wire"
)

// isVolatile reports whether a topic loses records in the course of normal use. Such
// topics are uploaded first, so that what removes them waits only briefly.
func isVolatile(t *coord.Topic) bool {
	return t.Config.Cleanup.Compacts() || t.Config.DelayTarget != "" || wire.IsRetryTopic(t.Name)
}

// HoldsCompaction reports whether no compaction may begin. It would replace records
// below the cut by ones above it, and commit transactions that were open then.
func (s *Service) HoldsCompaction() bool {
	p := s.state().Job.Phase
	return p == cutting || p == volatile
}

// HoldsRetention reports whether a backup needs the oldest records.
func (s *Service) HoldsRetention() bool {
	j := &s.state().Job
	return j.Action == backupapi.Create && j.Phase != starting && j.Phase != cleaning
}

// CheckTrim returns why a topic cannot be trimmed now. A user's trim takes precedence
// and costs a new cut, until that has happened so often that the backup might never end.
func (s *Service) CheckTrim(t *coord.Topic) error {
	if j := &s.state().Job; isVolatile(t) && s.HoldsCompaction() || j.Recuts >= 2 && s.HoldsRetention() {
		return wire.Errorf(wire.CodeConflict, "backup %s is copying topic %s; trim it afterwards, or run `teralog backup cancel`", j.ID, t.Name)
	}
	return nil
}

// pinRetention suspends retention in the directories that have space. It runs on the cutter's queue.
func (s *Service) pinRetention() {
	hold := s.HoldsRetention()
	for _, d := range s.Node.Dirs().Open() {
		s.Node.Set().HoldRetention(d, hold && s.Data.Admission.DiskLevel(d) < admission.Warn)
	}
	if hold {
		s.pins.WakeAt(s.Node.Now().Mono + time.Second)
	}
}
