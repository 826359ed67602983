package mirror

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/mirrorcheck"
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
	s.request(func(err error) { reply(resp, err) }, func(done func(error)) {
		if s.checks == maxChecks {
			done(errBusy)
			return
		}
		s.checks++
		answer(s, req.Spec, q, func(report any, err error) {
			if s.checks--; err == nil {
				resp.Report, err = json.Marshal(report)
			}
			done(err)
		})
	})
}

func answer(s *Service, spec wire.MirrorSpec, q mirrorcheck.Query, done func(any, error)) {
	// The source's codes must not pass for this cluster's.
	relay := func(report any, err error) {
		if errors.Is(err, wire.CodeDenied) || errors.Is(err, wire.CodeUnauthenticated) {
			err = invalid("%v", err)
		} else if err != nil {
			err = &wire.Error{Code: wire.CodeBusy, Message: err.Error(), RetryAfter: retryDelay}
		}
		done(report, err)
	}
	_, exists := s.Image().Get(mirrorsTable, spec.Name)
	l, linked := linkOf(s.Image(), spec.Name, q.Topic)
	switch r := s.runners[spec.Name]; {
	case q.Kind == mirrorcheck.KindPlan:
		plan(s, spec, done)
	case q.Kind == mirrorcheck.KindScan:
		if err := checkScan(s, spec, q); err != nil {
			done(nil, err)
			return
		}
		scanSource(s, spec, q, relay)
	case !exists:
		done(nil, errUnknown(spec.Name))
	case q.Kind == mirrorcheck.KindPromotion:
		rehearsePromotion(s, spec, done)
	case r == nil:
		done(nil, errBusy)
	case q.Kind == mirrorcheck.KindTopics:
		countPartitions(&round{runner: r}, relay)
	case q.Kind != mirrorcheck.KindCompare:
		done(nil, invalid("unknown query %.40q", q.Kind))
	case !linked || q.From < 0 || q.Partition < 0 || int(q.Partition) >= len(l.topic.States) || l.promoted() && int(q.Partition) >= len(l.forks):
		done(nil, invalid("mirror %s has no offset %d in partition %d of %.60q", spec.Name, q.From, q.Partition, q.Topic))
	default:
		c := &comparison{r: r, link: l, partition: q.Partition, from: q.From}
		c.run(func(err error) { relay(&c.page, err) })
	}
}

// countPartitions lists the source's topics that the mirror has, or should have.
func countPartitions(r *round, done func(any, error)) {
	counts := map[string]int{}
	r.source.metadata(nil, func(topics []wire.TopicMeta, err error) {
		each(r.Service, topics, func(t wire.TopicMeta, done func(error)) {
			switch _, linked := linkOf(r.Image(), r.Name, t.Name); {
			case linked:
				counts[t.Name] = len(t.Partitions)
				done(nil)
			case t.Code != wire.CodeOK || !r.matchesTopic(t.Name):
				done(nil)
			default:
				r.sourceSettings(t, about("topic "+t.Name, done), func(settings []wire.Setting) {
					if !isDelayTopic(settings) {
						counts[t.Name] = len(t.Partitions)
					}
					done(nil)
				})
			}
		}, func(failed error) { done(counts, cmp.Or(err, failed)) })
	})
}
