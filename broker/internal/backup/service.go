package backup

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/node"
	"github.com/teralog/teralog/broker/internal/objstore"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/backupapi"
	"github.com/teralog/teralog/wire"
)

// A Holder is a coordinator that can pause for a cut.
type Holder interface {
	Hold(shard int32, token wire.UUID, d time.Duration, done func(error))
	Release(shard int32, token wire.UUID, done func(error))
}

// Config connects a Service to its broker.
type Config struct {
	Node    *node.Node
	Data    *dataplane.Plane
	Work    *work.Set
	Log     *slog.Logger
	NewID   func() wire.UUID
	Holders map[wire.TopicID]Holder // by internal topic

	Store    objstore.Config // without a URL
	Root     string          // the setting backup-root
	DataDirs []string
	TierURL  string
}

// A Service is one broker's part in backups. Its methods are safe for concurrent use
// and do not block.
type Service struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc
	cached atomic.Pointer[state]

	driver   *driver
	cutter   *cutter
	worker   *worker
	listings *work.Queue
	pins     *work.Task

	uploaded, downloaded atomic.Int64
}

// New returns a service that is idle until the metadata has a job or a schedule.
func New(c Config) *Service {
	s := &Service{Config: c, listings: c.Work.NewDetachedQueue("listing backups", 1, 8)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.cutter = &cutter{s: s, queue: c.Work.NewQueue("a backup's cut", 1, 16)}
	s.worker = &worker{s: s, queue: c.Work.NewDetachedQueue("backup transfers", maxTransfers, math.MaxInt32)}
	s.driver, s.pins = newDriver(s), s.cutter.queue.NewTask(s.pinRetention)
	s.Changed(nil)
	return s
}

// Changed follows a change of the metadata.
func (s *Service) Changed(*coord.Image) {
	if st := s.state(); st.version != 0 {
		s.worker.dropStale()
		s.pins.Wake()
		s.driver.task.Wake()
	}
}

// Close abandons the requests to object stores.
func (s *Service) Close() { s.cancel() }

// after calls f, which must not block, once d has passed.
func (s *Service) after(d time.Duration, f func()) {
	if d <= 0 {
		f()
		return
	}
	s.Work.Wheel().At(s.Node.Now().Mono+d, f)
}

// Health reports, on the controller, the jobs that are stuck or have failed.
func (s *Service) Health(r *health.Report) {
	if s.Node.Coord().Controller() != s.Node.ID() {
		return
	}
	const command = "teralog backup status"
	st := s.state()
	switch j := &st.Job; {
	case j.State == backupapi.Blocked:
		r.Problem("restore_blocked", fmt.Sprintf("the restore of backup %s cannot go on: %s", j.ID, j.Error), command)
	case j.Error != "":
		r.Warning("backup_stalled", fmt.Sprintf("backup %s of %s is waiting: %s", j.Action, j.ID, j.Error), command)
	}
	if st.LastFailure != "" && st.LastFailure != cancelled {
		r.Warning("backup_failed", "the latest backup failed: "+st.LastFailure, command)
	}
	if st.overdue(r.Now.Wall) {
		r.Warning("backup_overdue", "no scheduled backup has succeeded for two intervals", command)
	}
}

func (st *state) overdue(now int64) bool {
	return st.Schedule != nil && now-st.ScheduleOKAt > 2*st.Schedule.Every
}

// WriteMetrics writes the state of the cluster's backups, and this broker's transfers.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	st := s.state()
	w.Gauge("teralog_backup_running", "1 while the cluster creates, verifies, deletes or restores a backup.", metrics.Bool(st.Job.active()))
	w.Gauge("teralog_backup_failed", "1 if the cluster's latest backup failed.", metrics.Bool(st.LastFailure != "" && st.LastFailure != cancelled))
	w.Gauge("teralog_backup_overdue", "1 if no scheduled backup has succeeded for two intervals.", metrics.Bool(st.overdue(s.Node.Now().Wall)))
	w.Gauge("teralog_backup_last_success_seconds", "Unix time at which the cluster last completed a backup; 0: never.", float64(st.LastSuccess)/1000)
	w.Counter("teralog_backup_uploaded_bytes_total", "Bytes of records that this broker has written to backups.", float64(s.uploaded.Load()))
	w.Counter("teralog_backup_downloaded_bytes_total", "Bytes of records that this broker has read from backups.", float64(s.downloaded.Load()))
}
