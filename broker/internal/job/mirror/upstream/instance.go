package upstream

import (
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/base/task"
)

// An Instance is one version of a mirror's record and its connections to the source: what its
// fetcher, reconciler and checkpointer share. A dry run has one of its own.
type Instance struct {
	*host.Host
	meta.Record
	Upstream       *Client
	Stopped        bool
	PartitionCount int   // partitions of the mirror
	Received       int64 // bytes
}

// NewInstance returns one that the caller must close.
func NewInstance(s *host.Host, rec meta.Record) *Instance {
	return &Instance{Host: s, Record: rec, Upstream: NewClient(s, rec)}
}

// Close sets Stopped and closes the connections.
func (in *Instance) Close() {
	in.Stopped = true
	in.Upstream.Close()
}

// Confirm keeps a deposed controller from acting on an old record.
func (r *Instance) Confirm(co *task.Coro) error {
	err := co.Wait(r.Barrier)
	if item, _ := r.Image().Get(meta.MirrorsTable, r.Name); err == nil && item.Version != r.Version {
		return host.ErrWait
	}
	return err
}
