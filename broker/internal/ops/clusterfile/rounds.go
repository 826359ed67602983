package clusterfile

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
)

const (
	// maxCreations is how many topics are created together, so that they share metadata
	// entries and the brokers' work on each new image.
	maxCreations = 32
	// remainderLifetime is how soon a client must ask for its next round.
	remainderLifetime = 10 * time.Second
)

// A remainder is the steps that a round has left. Planning the whole file again for each
// round would make the cost quadratic.
type remainder struct {
	who     *admission.Caller
	request manageapi.FileRequest // of the next round
	planned *coord.Image
	steps   []step
	confirm []coord.Command // see planner
	expires time.Duration
}

// continues reports whether req asks for these steps, and they still mean what was approved.
func (r *remainder) continues(who *admission.Caller, req manageapi.FileRequest, image *coord.Image, now time.Duration) bool {
	if r == nil || r.who != who || now > r.expires || len(r.steps) == 0 {
		return false
	}
	same := bytes.Equal(req.Text, r.request.Text) && bytes.Equal(req.Approved, r.request.Approved)
	return same && r.steps[0].unaffected(r.planned, image)
}

// unaffected reports whether a step that was planned on one image is known to hold for another.
func (s step) unaffected(planned, image *coord.Image) bool {
	switch s.write.(type) {
	case coord.CreateTopic:
		return true // the controller refuses it otherwise
	case coord.AlterTopic, coord.AddPartitions, coord.DeleteTopic:
		old, t := planned.Topic(s.changes[0].Name), image.Topic(s.changes[0].Name)
		return old != nil && t != nil && old.ID == t.ID && slices.Equal(old.Settings, t.Settings) &&
			len(old.States) == len(t.States) && replicas(old) == replicas(t)
	}
	return false
}

// independent reports whether a step creates a topic that needs no other.
func (s step) independent() bool {
	_, creates := s.write.(coord.CreateTopic)
	return creates && s.lines["delay.target"] == 0
}

// leading returns how many of the first steps satisfy f.
func leading(steps []step, f func(step) bool) (n int) {
	for n < len(steps) && f(steps[n]) {
		n++
	}
	return n
}

// run takes the steps in order until the deadline or an error, which is that of rest[0].
func (s *Service) run(who *admission.Caller, steps []step, deadline time.Duration, done func(rest []step, err error)) {
	if len(steps) == 0 || s.topics.Node.Now().Mono > deadline {
		done(steps, nil)
		return
	}
	n := max(leading(steps[:min(len(steps), maxCreations)], step.independent), 1)
	errs := make([]error, n)
	finished := work.Countdown(n, func() {
		var failed []step
		for i, err := range errs {
			if err != nil {
				failed = append(failed, steps[i])
			}
		}
		if len(failed) > 0 {
			done(append(failed, steps[n:]...), cmp.Or(errs...))
			return
		}
		s.run(who, steps[n:], deadline, done)
	})
	for i := range n {
		s.submit(who, steps[i].write, func(err error) {
			errs[i] = err
			finished()
		})
	}
}
