package erasure

import (
	"slices"
	"strings"
	"unicode"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

const (
	maxTopics     = 100  // of one erasure
	maxPartitions = 1000 // of one request
)

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

// withCurrent replies with what f makes of current metadata, unless f has taken the reply over by returning neither.
func (s *Service) withCurrent(reply func(wire.Message, error), f func(*coord.Image) (wire.Message, error)) {
	s.Node.Barrier(func(err error) {
		var resp wire.Message
		if err == nil {
			resp, err = f(s.Node.Image())
		}
		if resp != nil || err != nil {
			reply(resp, err)
		}
	})
}

// Plan names the topics that may hold copies of the records of those in req.
func (s *Service) Plan(_ *admission.Caller, req *wire.ErasureRequest, reply func(wire.Message, error)) {
	s.withCurrent(reply, func(image *coord.Image) (wire.Message, error) {
		if err := checkTopics(image, req.Topics); err != nil {
			return nil, err
		}
		resp := new(wire.ErasureResponse)
		for _, t := range s.Copies(image, req.Topics) {
			if t.Trashed() { // the receipt names it
				continue
			}
			if resp.Copies = append(resp.Copies, t.Name); t.Config.DelayTarget != "" {
				resp.DelayTopics = append(resp.DelayTopics, t.Name)
			}
		}
		return resp, nil
	})
}

// Copies returns the retry, dead-letter and delay topics of some topics, those of undeliverable delays, and copies that were restored under another name.
// Some may be in the trash.
func (s *Service) Copies(image *coord.Image, topics []string) (all []*coord.Topic) {
	owners := s.Owners(image)
	for t := range image.AllTopics() {
		named := func(origin string) bool { return slices.Contains(topics, origin) || origin == wire.Wildcard } // which stands for unknown ones
		origins := owners.Origins(t.Name)
		if t.Trashed() { // the index knows only the topics that clients see
			origins = slices.Concat(origins, ownership.LineageOf([]string{t.Name}).Origins(t.Name), []string{t.Config.DelayTarget})
		}
		// A mirror that lacks a topic knows the erasure by the names of its copies, and a failback brings those names back.
		mayHaveCopies := !slices.Contains(topics, t.Name) || wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)
		if !t.Internal() && mayHaveCopies && slices.ContainsFunc(origins, named) {
			all = append(all, t)
		}
	}
	return all
}

func checkTopics(image *coord.Image, names []string) error {
	if len(names) == 0 || len(names) > maxTopics {
		return invalid("an erasure names 1 to %d topics, not %d", maxTopics, len(names))
	}
	for _, name := range names {
		switch t := image.Topic(name); {
		case strings.HasPrefix(name, "@") || strings.HasPrefix(name, backupapi.AuditPrefix):
			return invalid("%.250s is an audit trail or an internal topic, from which nothing can be erased", name)
		case t == nil:
			return wire.Errorf(wire.CodeUnknownTopic, "there is no topic %.250q", name)
		case t.Config.Mirror == coord.MirrorTarget || t.Config.Mirror == coord.MirrorRestoring:
			return invalid("%s is being written by a mirror or a restore; erase in the mirror's source, or wait for the restore", name)
		case t.Config.DelayTarget != "":
			return invalid("%s is a delay topic; name its target, %s", name, t.Config.DelayTarget)
		case wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name):
			return invalid("%s holds copies; name the topic of their originals", name)
		}
	}
	return nil
}

// Add stores the positions that a client has found.
func (s *Service) Add(who *admission.Caller, req *wire.ErasureRequest, reply func(wire.Message, error)) {
	s.withCurrent(reply, func(image *coord.Image) (wire.Message, error) {
		ops, err := s.admit(image, audit.Principal(who), req)
		if err != nil {
			return nil, err
		}
		s.Node.Submit(coord.Put{Ops: ops}, func(_ coord.Result, err error) {
			if wire.CodeOf(err) == wire.CodeConflict { // with an earlier attempt
				err = wire.Errorf(wire.CodeBusy, "the erasure has changed meanwhile")
			}
			reply(new(wire.ErasureResponse), err)
		})
		return nil, nil
	})
}

// admit returns the operations of a request. A repeat of one that has been applied adds nothing.
func (s *Service) admit(image *coord.Image, user string, req *wire.ErasureRequest) ([]coord.Op, error) {
	if err := checkTopics(image, req.Topics); err != nil {
		return nil, err
	}
	h, exists := erased.Find(image, req.ID)
	switch {
	case !erased.ValidID(req.ID):
		return nil, invalid("%.60q is no id of an erasure", req.ID)
	case len(req.Reference) > wire.MaxErasureReference || strings.ContainsFunc(req.Reference, unicode.IsControl):
		return nil, invalid("a reference is one line of at most %d bytes", wire.MaxErasureReference)
	case exists && (h.User != user || !slices.Equal(h.Topics, req.Topics)):
		return nil, invalid("the erasure %s is another one", req.ID)
	case !exists:
		h = erased.Header{ID: req.ID, User: user, Reference: req.Reference, Created: s.Node.Now().Wall, Topics: req.Topics, Urgent: req.Urgent}
	}
	parts, err := s.partsOf(image, req)
	if err != nil {
		return nil, err
	}
	ops := erased.AddOps(image, parts)
	switch {
	case h.Phase > erased.Searching && !h.Interrupted && len(ops) > 0:
		return nil, invalid("the erasure %s is complete", req.ID)
	case h.Phase > erased.Searching && !h.Interrupted:
		return nil, nil
	case req.Complete:
		h.Phase = erased.Submitted
	default:
		h.Phase = erased.Searching
	}
	h.Interrupted, h.Unreadable, h.Cancelled = false, max(req.Unreadable, 0), max(req.Cancelled, 0)
	if err := s.MakeSpace(image, h.ID); err != nil {
		return nil, err
	}
	return append(ops, h.Op()), nil
}

func (s *Service) partsOf(image *coord.Image, req *wire.ErasureRequest) (parts []erased.Part, _ error) {
	copies, records := s.Copies(image, req.Topics), 0
	for _, p := range req.Partitions {
		t, err := image.Resolve(p.ID)
		if err != nil {
			return nil, err
		}
		if records += len(p.Records); records > wire.MaxErasedPerRequest || len(req.Partitions) > maxPartitions {
			return nil, invalid("a request names at most %d records in %d partitions", wire.MaxErasedPerRequest, maxPartitions)
		}
		if !slices.Contains(req.Topics, t.Name) && (!slices.Contains(copies, t) || checkTopics(image, []string{t.Name}) != nil) {
			return nil, invalid("%s is not among the topics of the erasure", t.Name)
		}
		like := erased.Part{Erasure: req.ID, Partition: p.ID, Topic: t.Name}
		if trimmed := like; purge.Trimmed(image, p.ID) > 0 { // the search has not seen those; mirrors do not get this part
			trimmed.PurgeTo = purge.Trimmed(image, p.ID)
			parts = append(parts, trimmed)
		}
		if t.Config.Cleanup.Compacts() { // a follower may have values that the search has not seen
			like.CompactTo = max(p.End, 0)
		}
		if len(p.Records) > 0 || like.CompactTo > 0 {
			parts = append(parts, erased.NewParts(like, wire.SortErased(p.Records))...)
		}
	}
	return parts, nil
}

// MakeSpace starts to forget the oldest finished erasures, if the tables are full. It spares the erasure that is to grow.
func (s *Service) MakeSpace(image *coord.Image, growing string) error {
	ops, err := s.forgetOps(image, growing)
	if len(ops) > 0 {
		s.Node.Submit(coord.Put{Ops: ops}, func(coord.Result, error) {}) // after a failure, the next addition tries again
	}
	return err
}

// forgetOps returns the command of MakeSpace. It must not be split, or a receipt could lose its notes and turn to confirmed.
func (s *Service) forgetOps(image *coord.Image, growing string) (ops []coord.Op, _ error) {
	if erased.Bytes(image) < erased.MaxBytes {
		return nil, nil
	}
	const forgottenAtOnce = 20
	forgotten := 0
	for h := range erased.Headers(image) {
		if h.ID == growing || h.Phase != erased.Swept || s.Receipt(image, h).State > wire.ErasureRemains {
			continue
		}
		more := append(ops, erased.ForgetOps(image, h.ID)...)
		if len(erased.Fitting(more)) < len(more) {
			break
		}
		ops = more
		if forgotten++; forgotten == forgottenAtOnce {
			break
		}
	}
	if forgotten == 0 {
		return nil, wire.Errorf(wire.CodeQuota, "the unfinished erasures have reached their limit of %d MiB; see `teralog erasure ls`", erased.MaxBytes>>20)
	}
	return ops, nil
}
