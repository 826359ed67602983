package overrides

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A Service stores overrides and puts them in force. Set its fields before use. It is safe
// for concurrent use and never blocks; neither may its functions.
type Service struct {
	Cluster *admin.Service
	// Check validates overrides on top of this broker's configuration. Enforce also
	// applies them, all or none; its calls do not overlap.
	Check, Enforce func([]manageapi.Setting) error
	// InForce returns the current value of each of Names.
	InForce func() []manageapi.Setting

	mu      sync.Mutex
	version int64 // of the table, at the last Enforce
	err     error // of that call
}

// Changed takes in new metadata.
func (s *Service) Changed(image *coord.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if image.TableVersion(Table) > s.version {
		s.enforce(image)
	}
}

// Refresh follows a change of the broker's own configuration.
func (s *Service) Refresh() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enforce(s.Cluster.Node.Image())
	return s.err
}

func (s *Service) enforce(image *coord.Image) {
	s.version, s.err = image.TableVersion(Table), s.Enforce(of(image, s.Cluster.Node.ID()))
}

// Health warns of overrides that this broker cannot apply.
func (s *Service) Health(r *health.Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		r.Warning("overrides_refused", fmt.Sprintf("node %d keeps its previous settings: %v", r.Node, s.err), "teralog cluster settings")
	}
}

// List calls done with the settings in force on every broker.
func (s *Service) List(_ *admission.Caller, req struct{}, done func(manageapi.Settings, error)) {
	admin.AskAllJSON(s.Cluster, manageapi.Request(manageapi.ListSettings, req), 0, func(parts [][]manageapi.Setting, missing []wire.NodeID) {
		done(manageapi.Settings{Settings: slices.Concat(parts...), Missing: missing}, nil)
	})
}

// ListLocal is this broker's part of List.
func (s *Service) ListLocal(_ *admission.Caller, _ struct{}, done func([]manageapi.Setting, error)) {
	s.Changed(s.Cluster.Node.Image()) // services hear of an image only after the replicas
	done(s.InForce(), nil)
}

// Alter sets and removes overrides. It calls done once the live brokers know them.
func (s *Service) Alter(who *admission.Caller, req manageapi.AlterSettingsRequest, done func(struct{}, error)) {
	security := s.Cluster.Topics.Security
	finish := func(err error) { done(struct{}{}, err) }
	security.Barrier(func(err error) {
		put, invalid := s.validate(security.Image(), req)
		if err = cmp.Or(err, invalid); err != nil {
			finish(err)
			return
		}
		security.Put(who, put, finish)
	})
}

// validate returns the write for a request. A removal is always accepted, so that a
// conflict with another broker's configuration can be undone.
func (s *Service) validate(image *coord.Image, req manageapi.AlterSettingsRequest) (coord.Put, error) {
	put, err := command(image, req)
	if err != nil || len(req.Set) == 0 {
		return put, err
	}
	if image, err = image.Preview(put, s.Cluster.Node.Now()); err != nil {
		return put, err
	}
	if err := s.Check(of(image, req.Node)); err != nil {
		return put, wire.Errorf(wire.CodeInvalidSetting, "%v", err)
	}
	return put, nil
}
