package mirror

import (
	"encoding/json"
	"errors"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/reconcile"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// These bound the dry runs and the comparisons that a broker serves at a time.
const maxChecks, maxComparisons = 16, 128

// Check answers a query of package mirrorcheck.
func (s *Service) Check(_ *admission.Caller, req *wire.CheckMirrorRequest, reply func(wire.Message, error)) {
	var q mirrorcheck.Query
	if err := json.Unmarshal(req.Query, &q); err != nil {
		reply(nil, host.Invalid("the query is malformed: %v", err))
		return
	}
	resp := new(wire.CheckMirrorResponse)
	s.Request(func(err error) { reply(resp, err) }, func(co *task.Coro) error {
		count, limit := &s.checks, maxChecks
		if q.Kind == mirrorcheck.KindCompare {
			count, limit = &s.comparisons, maxComparisons
		}
		if *count == limit {
			return host.ErrBusy
		}
		*count++
		defer func() { *count-- }()
		result, err := answer(co, s, req.Spec, q)
		if err == nil {
			resp.Report, err = json.Marshal(result)
		}
		return err
	})
}

// relay keeps the source's codes from passing for this cluster's.
func relay(report any, err error) (any, error) {
	if errors.Is(err, wire.CodeDenied) || errors.Is(err, wire.CodeUnauthenticated) {
		err = host.Invalid("%v", err)
	} else if err != nil {
		err = &wire.Error{Code: wire.CodeBusy, Message: err.Error(), RetryAfter: host.RetryDelay}
	}
	return report, err
}

func answer(co *task.Coro, s *Service, spec wire.MirrorSpec, q mirrorcheck.Query) (any, error) {
	rec, exists := meta.Find(s.Image(), spec.Name)
	l, linked := meta.LinkOf(s.Image(), spec.Name, q.Topic)
	switch r := s.mirrors[spec.Name]; {
	case q.Kind == mirrorcheck.KindPlan:
		return reconcile.Plan(co, s.Host, spec)
	case q.Kind == mirrorcheck.KindScan:
		if err := reconcile.CheckScan(spec, q); err != nil {
			return nil, err
		}
		return relay(reconcile.ScanSource(co, s.Host, spec, q))
	case !exists:
		return nil, host.UnknownMirror(spec.Name)
	case q.Kind == mirrorcheck.KindPromotion:
		return reconcile.CheckPromotion(co, s.Host, spec), nil
	case q.Kind == mirrorcheck.KindTakeover:
		return reconcile.PreviewForced(co, s.Host, rec), nil
	case r == nil:
		return nil, host.ErrBusy
	case q.Kind == mirrorcheck.KindTopics:
		return relay(verify.CountPartitions(co, r.Instance))
	case q.Kind != mirrorcheck.KindCompare:
		return nil, host.Invalid("unknown query %.40q", q.Kind)
	case !linked || q.From < 0 || q.Partition < 0 || int(q.Partition) >= len(l.Topic.States) || l.Promoted() && int(q.Partition) >= len(l.Forks):
		return nil, host.Invalid("mirror %s has no offset %d in partition %d of %.60q", spec.Name, q.From, q.Partition, q.Topic)
	default:
		return relay(verify.Report(co, r.Instance, l, q.Partition, q.From, s.comparisons))
	}
}
