package mirror

import (
	"encoding/json"
	"errors"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/mirrorcheck"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxChecks bounds the dry runs and comparisons that a broker serves at a time.
const maxChecks = 16

// Check answers a query of package mirrorcheck.
func (s *Service) Check(_ *admission.Caller, req *wire.CheckMirrorRequest, reply func(wire.Message, error)) {
	var q mirrorcheck.Query
	if err := json.Unmarshal(req.Query, &q); err != nil {
		reply(nil, invalid("the query is malformed: %v", err))
		return
	}
	resp := new(wire.CheckMirrorResponse)
	s.request(func(err error) { reply(resp, err) }, func(co *task.Coro) error {
		if s.checks == maxChecks {
			return errBusy
		}
		s.checks++
		defer func() { s.checks-- }()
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
		err = invalid("%v", err)
	} else if err != nil {
		err = &wire.Error{Code: wire.CodeBusy, Message: err.Error(), RetryAfter: retryDelay}
	}
	return report, err
}

func answer(co *task.Coro, s *Service, spec wire.MirrorSpec, q mirrorcheck.Query) (any, error) {
	item, exists := s.Image().Get(mirrorsTable, spec.Name)
	l, linked := linkOf(s.Image(), spec.Name, q.Topic)
	switch r := s.mirrors[spec.Name]; {
	case q.Kind == mirrorcheck.KindPlan:
		return plan(co, s.host, spec)
	case q.Kind == mirrorcheck.KindScan:
		if err := checkScan(s.host, spec, q); err != nil {
			return nil, err
		}
		return relay(scanSource(co, s.host, spec, q))
	case !exists:
		return nil, errUnknown(spec.Name)
	case q.Kind == mirrorcheck.KindPromotion:
		return rehearsePromotion(co, s.host, spec), nil
	case q.Kind == mirrorcheck.KindTakeover:
		return previewTakeover(co, s.host, readRecord(item)), nil
	case r == nil:
		return nil, errBusy
	case q.Kind == mirrorcheck.KindTopics:
		return relay(countPartitions(co, r.instance))
	case q.Kind != mirrorcheck.KindCompare:
		return nil, invalid("unknown query %.40q", q.Kind)
	case !linked || q.From < 0 || q.Partition < 0 || int(q.Partition) >= len(l.topic.States) || l.promoted() && int(q.Partition) >= len(l.forks):
		return nil, invalid("mirror %s has no offset %d in partition %d of %.60q", spec.Name, q.From, q.Partition, q.Topic)
	default:
		return relay(report(co, r.instance, l, q.Partition, q.From))
	}
}

// countPartitions lists the source's topics that the mirror has, or should have.
func countPartitions(co *task.Coro, r *instance) (map[string]int, error) {
	topics, err := r.source.metadata(co, nil)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	return counts, each(co, topics, func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := linkOf(r.Image(), r.Name, t.Name); !linked {
			if t.Code != wire.CodeOK || !r.matchesTopic(t.Name) {
				return nil
			}
			if d, err := r.source.describe(co, t); err != nil || isDelayTopic(d.Settings) {
				return about("topic "+t.Name, err)
			}
		}
		counts[t.Name] = len(t.Partitions)
		return nil
	})
}
