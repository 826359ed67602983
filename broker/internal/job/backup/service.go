package backup

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// A Holder is a coordinator that can pause for a cut.
type Holder interface {
	Hold(shard int32, token wire.UUID, d time.Duration, done func(error))
	Release(shard int32, token wire.UUID, done func(error))
}

// Mirrors has the cuts of a standby.
type Mirrors interface {
	Pause(token wire.UUID, done func(error))
	Snapshot(token wire.UUID, done func(checkpoint.Snapshot, error))
}

// Config connects a Service to its broker.
type Config struct {
	Node   *node.Node
	Data   *dataplane.Plane
	Work   *work.Set
	Log    *slog.Logger
	Events *events.Recorder
	NewID  func() wire.UUID
	// Ended, unless nil, is told of each job that has succeeded or failed.
	Ended   func(backupapi.Job)
	Holders map[wire.TopicID]Holder // by internal topic
	Locator coordinators.Locator
	Mirrors Mirrors
	Delays  *delay.Coordinator

	Store   objstore.Config // without a URL
	Root    string          // the setting backup-root
	TierURL string
}

// A Service is one broker's part in backups. Its methods are safe for concurrent use
// and do not block.
type Service struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc
	cached atomic.Pointer[state]

	driver   *driver
	archiver *archiver
	cutter   *cutter
	worker   *worker
	listings *work.Queue
	pins     *work.Task
	claim    *work.Task

	uploaded, downloaded atomic.Int64
}

// New returns a service that is idle until the metadata has a job or a schedule.
func New(c Config) *Service {
	s := &Service{Config: c, listings: c.Work.NewDetachedQueue("listing backups", 1, 8)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.cutter = &cutter{s: s, queue: c.Work.NewQueue("a backup's cut", 1, 16)}
	s.worker = &worker{s: s, queue: c.Work.NewDetachedQueue("backup transfers", maxTransfers, math.MaxInt32)}
	s.worker.transfers = s.worker.queue.NewGroup()
	s.driver, s.pins = newDriver(s), s.cutter.queue.NewTask(s.pinRetention)
	s.archiver = newArchiver(s)
	if s.claim = s.worker.queue.NewTask(s.claimSchedule); c.Node.RecoveredAt() > 0 {
		s.claim.Wake()
	}
	s.Changed(nil)
	return s
}

// Changed follows a change of the metadata.
func (s *Service) Changed(*coord.Image) {
	if st := s.state(); st.version != 0 {
		s.worker.dropStale()
		s.pins.Wake()
		s.driver.task.Wake()
		if s.Node.Image().TableLen(erased.HeadersTable) > 0 {
			s.archiver.task.Wake()
		}
	}
}

// Close abandons the requests to object stores.
func (s *Service) Close() { s.cancel() }
