package backup

import (
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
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
	return j.Action == backupapi.Create && (j.Phase == cutting || j.Phase == volatile || j.Phase == copying)
}

// CheckTrim returns a retriable error if a partition led here must be uploaded first. Most
// trims take precedence and cost a new cut, until the backup might otherwise never end.
func (s *Service) CheckTrim(t *coord.Topic, id wire.PartitionID) error {
	j := &s.state().Job
	if held := isVolatile(t) && s.HoldsCompaction() || j.Recuts >= 2 && s.HoldsRetention(); held && s.worker.mayNeed(id) {
		return waiting("backup %s is copying %s/%d; trim it afterwards, or run `teralog backup cancel`", j.ID, t.Name, id.Partition)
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
