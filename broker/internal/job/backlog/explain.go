package backlog

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	maxExplaining = 64 // calls of Explain in progress
	maxQuestions  = 16 // that one of them has in flight
)

// Explain returns the warnings of Health about the topics' named groups. It asks their
// coordinators, so it works on a broker without a replica.
func (s *Service) Explain(_ *admission.Caller, req *wire.CheckBacklogsRequest, done func(wire.Message, error)) {
	var questions []*question
	image := s.Node.Image()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(req.Topics))) {
		if t := image.Topic(name); watched(t) {
			for _, group := range t.BacklogGroups() {
				questions = append(questions, &question{topic: t, group: group})
			}
		}
	}
	if len(questions) == 0 {
		done(&wire.CheckBacklogsResponse{}, nil)
		return
	}
	if !s.explaining.TryTake(1) {
		done(nil, wire.Errorf(wire.CodeBusy, "too many backlogs are being checked"))
		return
	}
	askAll := func(co *task.Coro) error { return task.Each(co, maxQuestions, questions, s.answer) }
	s.loops().Go(askAll, func(err error) {
		s.explaining.Give(1)
		var all []wire.BacklogWarning
		for _, q := range questions {
			for _, f := range q.report.Findings() {
				all = append(all, wire.BacklogWarning{Topic: q.topic.Name, Group: q.group, Kind: f.Kind, Message: f.Cause})
			}
		}
		done(&wire.CheckBacklogsResponse{Warnings: all}, err)
	})
}

type question struct {
	topic  *coord.Topic
	group  string
	report health.Report
}

// answer asks as no broker, so that the coordinator takes nothing as a report.
func (s *Service) answer(co *task.Coro, q *question) error {
	resp, err := s.exchange(co, peer.BacklogRequest{Group: q.group, Topic: q.topic.ID, Node: wire.NoNode})
	if err != nil {
		warnOfSilence(&q.report, q.topic, groupStatus{name: q.group, err: err})
		return nil
	}
	g := groupStatus{name: q.group, exists: resp.Exists, reads: resp.Reads}
	for _, size := range resp.Sizes {
		g.bytes += size.Bytes
	}
	checkGroup(&q.report, q.topic, g)
	return nil
}
