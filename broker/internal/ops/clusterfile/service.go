package clusterfile

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// maxChanges keeps a plan within one response.
const maxChanges = 20_000

// A Service serves cluster files. Its methods are safe for concurrent use and never block.
type Service struct {
	topics *admin.Topics
	queue  *work.Queue
	newID  func() wire.UUID
	left   atomic.Pointer[remainder] // by the latest round
}

// New returns the service of a broker.
func New(topics *admin.Topics, set *work.Set, newID func() wire.UUID) *Service {
	return &Service{topics: topics, queue: set.NewQueue("a cluster file", 1, 16), newID: newID}
}

// withCurrent runs job on a worker, with current metadata. It calls fail if job does not
// run or returns an error.
func (s *Service) withCurrent(fail func(error), job func(*coord.Image) error) {
	run := func() {
		if err := job(s.topics.Node.Image()); err != nil {
			fail(err)
		}
	}
	s.topics.Node.Barrier(func(err error) {
		if err != nil || !s.queue.Submit(run, func() { fail(wire.CodeInternal) }) {
			fail(cmp.Or(err, error(wire.CodeBusy)))
		}
	})
}

// Export calls done with the cluster's file. It fails rather than leave out a topic or a
// group that the caller may not see, since a later prune would delete it. A team's file has
// those that it may see, and says so.
func (s *Service) Export(who *admission.Caller, req manageapi.FileRequest, done func(string, error)) {
	s.withCurrent(func(err error) { done("", err) }, func(image *coord.Image) error {
		var all []*section
		selected, err := selectKinds(who, req.Only)
		for _, k := range selected {
			all = append(all, k.export(image)...)
		}
		heading := ""
		if isTeam(who) {
			heading = "# Only the topics and groups of one team. With wider rights, --prune would delete all others.\n"
			all = slices.DeleteFunc(all, func(s *section) bool { return !who.May(wire.OpDescribeConfigs, resources[s.kind], s.names[0]) })
		}
		for _, one := range all {
			if resource, named := resources[one.kind]; named && err == nil {
				err = who.Authorize(wire.OpDescribeConfigs, resource, one.names[0])
			}
		}
		text := heading + format(all)
		if err = cmp.Or(err, checkSize(len(text))); err == nil {
			done(text, nil)
		}
		return err
	})
}

func checkSize(bytes int) error {
	if bytes > manageapi.MaxFileBytes {
		return wire.Errorf(wire.CodeTooLarge, "a cluster file has at most %s; use --only for one part at a time", units.FormatSize(manageapi.MaxFileBytes))
	}
	return nil
}

// Plan calls done with the changes that Apply would make.
func (s *Service) Plan(who *admission.Caller, req manageapi.FileRequest, done func(manageapi.FileResult, error)) {
	s.withCurrent(func(err error) { done(manageapi.FileResult{}, err) }, func(image *coord.Image) error {
		p, err := s.plan(who, image, req)
		if err == nil {
			r := summarize(p.steps)
			r.Unlisted, r.Confirm = p.unlisted, len(p.confirm) > 0
			s.checkRepartitions(p.outcome, p.steps, req.Name, func(err error) { done(r, err) })
		}
		return err
	})
}

// checkRepartitions calls done with the error of the first step that admin.Topics.CheckRepartition refuses.
// Only the leaders know whether a topic has records, so a rehearsal cannot tell.
func (s *Service) checkRepartitions(outcome *coord.Image, steps []step, file string, done func(error)) {
	at := slices.IndexFunc(steps, func(s step) bool {
		switch c := s.write.(type) {
		case coord.AddPartitions:
			return outcome.TopicByID(c.ID).Config.Cleanup.Compacts()
		case coord.AlterTopic:
			t := outcome.TopicByID(c.ID)
			return t != nil && len(t.Growths) > 0 && t.Config.Cleanup.Compacts()
		}
		return false
	})
	if at < 0 {
		done(nil)
		return
	}
	s.topics.CheckRepartition(outcome, steps[at].write.(coord.Command), func(err error) {
		if err != nil {
			done(&wire.Error{Code: wire.CodeOf(err), Message: problem{steps[at].blame(err), err}.describe(file)})
			return
		}
		s.checkRepartitions(outcome, steps[at+1:], file, done)
	})
}

// overtaken lists the errors of a step that another request has taken first, such as an
// earlier attempt of the same client. The retry plans again.
var overtaken = []wire.Code{wire.CodeTopicExists, wire.CodeTopicRecreated, wire.CodeUserExists, wire.CodeUnknownUser}

// Apply makes some or all of the approved changes, and calls done with what remains.
func (s *Service) Apply(who *admission.Caller, req manageapi.FileRequest, done func(manageapi.FileResult, error)) {
	s.withCurrent(func(err error) { done(manageapi.FileResult{}, err) }, func(image *coord.Image) error {
		todo, current, err := s.nextRound(who, image, req)
		if err != nil {
			return err
		}
		s.run(who, todo.steps[:current], s.topics.Node.Now().Mono+manageapi.RoundTime, func(rest []step, err error) {
			rest = slices.Concat(rest, todo.steps[current:])
			r := summarize(rest)
			if len(rest) == 0 { // a value that an earlier attempt has stored but not confirmed is in no step
				s.topics.ConfirmSettings(todo.confirm, func(err error) { done(r, err) })
				return
			}
			if err == nil || admission.RetryAfter(err) > 0 {
				req.Approved = r.Approved
				s.left.Store(&remainder{who, req, todo.planned, rest, todo.confirm, s.topics.Node.Now().Mono + remainderLifetime})
			}
			if r.Changes = nil; err == nil || len(rest) < len(todo.steps) { // a lasting error recurs in the next round
				done(r, nil)
				return
			}
			code := wire.CodeOf(err)
			if slices.Contains(overtaken, code) {
				code = wire.CodeBusy
			}
			done(r, &wire.Error{Code: code, RetryAfter: admission.RetryAfter(err), Message: problem{rest[0].blame(err), err}.describe(req.Name)})
		})
		return nil
	})
}

// nextRound returns the approved steps, and how many of the first may be taken without a new plan.
func (s *Service) nextRound(who *admission.Caller, image *coord.Image, req manageapi.FileRequest) (*remainder, int, error) {
	if r := s.left.Swap(nil); r.continues(who, req, image, s.topics.Node.Now().Mono) {
		return r, leading(r.steps, func(s step) bool { return s.unaffected(r.planned, image) }), nil
	}
	p, err := s.plan(who, image, req)
	if err != nil {
		return nil, 0, err
	}
	return &remainder{planned: image, steps: p.steps, confirm: p.confirm}, len(p.steps), checkApproved(p.steps, req.Approved)
}

func (s *Service) plan(who *admission.Caller, image *coord.Image, req manageapi.FileRequest) (*planner, error) {
	selected, err := selectKinds(who, req.Only)
	if err = cmp.Or(err, checkSize(len(req.Text))); err != nil {
		return nil, err
	}
	file, bad := parse(req.Text)
	if len(bad) > 0 {
		return nil, bad.asError(req.Name)
	}
	p := &planner{who: who, image: image, prune: req.Prune}
	p.compare(file, selected, req.Only)
	if n := summarize(p.steps).Remaining; n > maxChanges {
		return nil, wire.Errorf(wire.CodeTooLarge, "%d changes exceed the limit of %d; apply a part of the file first", n, maxChanges)
	}
	preview := &security.Preview{Rules: s.topics.Security.Rules, Who: who, Image: image, Now: s.topics.Node.Now()}
	p.rehearse(func(write any) error { return s.try(preview, write) })
	p.outcome = preview.Image
	p.checkDelayTargets(p.outcome)
	return p, p.asError(req.Name)
}

func (s *Service) try(preview *security.Preview, write any) error {
	switch w := write.(type) {
	case wire.AlterUserRequest:
		return preview.User(&w)
	case wire.Quota:
		return preview.Quota(w)
	case wire.ClientQuota:
		return preview.ClientQuota(w)
	case wire.AlterACLsRequest:
		return preview.ACLs(w.Add, w.Remove)
	}
	cmd := withRequest(write.(coord.Command), s.newID())
	if err := s.topics.Check(cmd); err != nil {
		return err
	}
	return preview.Command(cmd)
}

// submit makes a write as its own request would, with the same audit record.
func (s *Service) submit(who *admission.Caller, write any, done func(error)) {
	id, accounts := s.newID(), s.topics.Security
	reply, result := func(_ wire.Message, err error) { done(err) }, func(_ coord.Result, err error) { done(err) }
	switch w := write.(type) {
	case wire.AlterUserRequest:
		w.Request = id
		accounts.AlterUser(who, &w, reply)
	case wire.Quota:
		accounts.SetQuota(who, &wire.SetQuotaRequest{Request: id, Quota: w}, reply)
	case wire.ClientQuota:
		accounts.SetClientQuotas(who, &wire.SetClientQuotasRequest{Request: id, Quotas: []wire.ClientQuota{w}}, reply)
	case wire.AlterACLsRequest:
		accounts.AlterACLs(who, w.Add, w.Remove, done)
	case coord.Put:
		w.Request = id
		accounts.Put(who, w, done)
	case coord.Command:
		if err := s.admit(w); err != nil {
			done(err)
			return
		}
		s.topics.Submit(who, withRequest(w, id), result)
	}
}

// admit applies the limits on new partitions.
func (s *Service) admit(cmd coord.Command) error {
	switch c := cmd.(type) {
	case coord.CreateTopic:
		return s.topics.AdmitPartitions(c.Partitions, false)
	case coord.AddPartitions:
		if t := s.topics.Node.Image().TopicByID(c.ID); t != nil {
			return s.topics.AdmitPartitions(c.Total-int32(len(t.States)), false)
		}
	}
	return nil
}

// withRequest makes a command safe to forward twice. AlterDefaults already is.
func withRequest(cmd coord.Command, id wire.UUID) coord.Command {
	switch c := cmd.(type) {
	case coord.CreateTopic:
		c.Request = id
		return c
	case coord.AlterTopic:
		c.Request = id
		return c
	case coord.AddPartitions:
		c.Request = id
		return c
	case coord.DeleteTopic:
		c.Request = id
		return c
	}
	return cmd
}
