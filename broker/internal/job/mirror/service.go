package mirror

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/reconcile"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
)

// A Service runs a broker's part of all mirrors. Its methods are safe for
// concurrent use and do not block.
type Service struct {
	*host.Host
	Source *export.Source
	task   *work.Task
	stats  atomic.Pointer[[]stats]
	bounds fetch.Bounds

	// These belong to the serial queue.
	checkpointers *checkpoint.Set
	garbage       *meta.Collector
	checks        int // being served
	comparisons   int // likewise
	mirrors       map[string]*mirror
	image         *coord.Image // that mirrors reflects
}

// A mirror is this broker's work for one version of a record.
type mirror struct {
	*upstream.Instance
	fetcher    *fetch.Fetcher
	reconciler *reconcile.Reconciler // it runs only on the controller
	trouble    trouble
}

// New returns a Service that starts its mirrors with the first Refresh.
func New(c host.Config) *Service {
	s := &Service{Host: host.New(c), mirrors: map[string]*mirror{}}
	s.task = s.Serial.NewTask(s.tick)
	s.checkpointers, s.garbage, s.Source = checkpoint.NewSet(s.Host, s.task), meta.NewCollector(s.Host), export.New(s.Host)
	return s
}

// Refresh is called when the metadata has changed.
func (s *Service) Refresh() {
	s.checkpointers.Store.Refresh()
	s.task.Wake()
}

// Close stops the mirrors.
func (s *Service) Close() {
	s.Closed.Store(true)
	s.checkpointers.Store.Close()
	s.task.Wake()
}

func (s *Service) names() []string { return slices.Sorted(maps.Keys(s.mirrors)) }

func (s *Service) tick() {
	if image := s.Image(); image != s.image || s.Closed.Load() {
		s.image = image
		s.replaceMirrors()
		s.garbage.Follow(image)
	}
	if len(s.mirrors) > 0 {
		s.task.WakeAt(s.Now().Mono + host.TickEvery)
	}
	var instances []*upstream.Instance
	for _, name := range s.names() {
		instances = append(instances, s.mirrors[name].Instance)
	}
	s.checkpointers.Tick(s.image, instances)
	var all []stats
	for _, name := range s.names() {
		m := s.mirrors[name]
		m.fetcher.Tick()
		if s.Controller() == s.Node {
			m.reconciler.Tick()
		}
		all = append(all, m.stats(s.checkpointers.Find(name)))
	}
	s.stats.Store(&all)
}

// newMirror continues the figures of previous, which may be nil.
func (s *Service) newMirror(rec meta.Record, previous *mirror) *mirror {
	in := upstream.NewInstance(s.Host, rec)
	m := &mirror{Instance: in, fetcher: fetch.New(in, &s.bounds), reconciler: reconcile.New(in)}
	if previous != nil {
		m.fetcher.Succeed(previous.fetcher)
	}
	return m
}

// replaceMirrors gives each version of a record a new mirror, so that nothing
// begun for an earlier state continues.
func (s *Service) replaceMirrors() {
	next := map[string]*mirror{}
	for item := range s.image.Items(meta.MirrorsTable, "") {
		if s.Closed.Load() {
			break
		}
		r := s.mirrors[item.Key]
		if r == nil || r.Version != item.Version {
			r = s.newMirror(meta.ReadRecord(item), r)
		}
		r.fetcher.Refresh(s.image)
		next[item.Key] = r
	}
	for _, name := range s.names() {
		if r := s.mirrors[name]; next[name] != r {
			r.Close()
			if next[name] == nil || next[name].ID != r.ID {
				s.bounds.Drop(r.ID)
			}
		}
	}
	s.mirrors = next
}
