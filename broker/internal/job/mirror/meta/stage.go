package meta

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Stage is a state of a mirror's state machine, which package mirror draws. It divides wire.MirrorPromoting into its steps.
type Stage string

// The stages.
const (
	Running      Stage = "running"
	Paused       Stage = "paused"
	Failed       Stage = "failed"
	Draining     Stage = "draining"
	Resuming     Stage = "resuming"
	Choosing     Stage = "choosing"
	Recovering   Stage = "recovering"
	MovingDelays Stage = "moving"
	Forking      Stage = "forking"
	Promoted     Stage = "promoted"
	Deleting     Stage = "deleting"
)

// Stage returns where r is in the state machine.
func (r Record) Stage() Stage {
	switch {
	case r.State != wire.MirrorPromoting:
		return Stage(r.State.String())
	case r.choosing:
		return Choosing
	case r.recovering:
		return Recovering
	case r.MovesDelays:
		return MovingDelays
	}
	return Forking
}

// Next returns r after the work of its stage. For a drain, see Drained.
func (r Record) Next() Record {
	switch r.Stage() {
	case Resuming:
		return r.in(wire.MirrorRunning, r.Failure)
	case Choosing:
		r.choosing, r.recovering = false, true
	case Recovering:
		r.recovering = false
	case MovingDelays:
		return r.in(wire.MirrorPromoting, "")
	case Forking:
		return r.in(wire.MirrorPromoted, "")
	}
	return r
}

// Drained ends the part of a planned promotion that can be cancelled.
func (r Record) Drained(hasDelays, hasCut bool) Record {
	r = r.in(wire.MirrorPromoting, "")
	r.MovesDelays, r.recovering = hasDelays, hasDelays && hasCut
	return r
}

// Refused cancels a drain.
func (r Record) Refused(reason string) Record { return r.in(wire.MirrorResuming, reason) }

// PartlyPromoted returns to copying after some topics of a Kafka source have forked.
func (r Record) PartlyPromoted() Record { return r.in(wire.MirrorRunning, "") }

// Halted stops a running mirror whose topics have all failed, or too many of them.
func (r Record) Halted() Record {
	r.State, r.FailedCopies = wire.MirrorFailed, r.FailedCopies[:min(len(r.FailedCopies), MaxFailedTopics)]
	return r
}

func (r Record) in(state wire.MirrorState, failure string) Record {
	r.State, r.Failure, r.MovesDelays, r.recovering = state, failure, false, false
	if state != wire.MirrorPromoting {
		r.Only, r.Forced = nil, r.Forced && state != wire.MirrorRunning
	}
	return r
}

// requested returns r after an operator's action on all of its topics, from wire.MirrorPause on.
func (r Record) requested(action wire.MirrorAction, hasCuts bool) (next Record, changed bool, _ error) {
	next = r
	err := next.apply(action)
	next.Only = nil
	if action == wire.MirrorForcePromote && r.State < wire.MirrorPromoting {
		next.choosing = hasCuts
	}
	changed = next.State != r.State || next.Failure != r.Failure || next.Forced != r.Forced || next.Recovers() != r.Recovers()
	return next, changed || r.Only != nil, err
}

// apply changes the state. Repeating an action has no effect.
func (r *Record) apply(action wire.MirrorAction) error {
	if action == wire.MirrorPromoteWithoutCut {
		action, r.choosing, r.recovering = wire.MirrorForcePromote, false, false
	}
	from := r.State
	sealing, final := from == wire.MirrorDraining || from == wire.MirrorResuming, from >= wire.MirrorPromoting
	switch promotes := action == wire.MirrorPromote || action == wire.MirrorForcePromote; {
	case action == wire.MirrorForcePromote && r.MovesDelays:
		r.Forced, r.MovesDelays = true, false
	case promotes && final:
		r.Forced = r.Forced || r.Only != nil // the other topics have not drained
	case action == wire.MirrorForcePromote:
		r.State, r.Forced = wire.MirrorPromoting, true
	case promotes && r.HasFailed():
		return host.Invalid("a topic of mirror %s has failed, so only --force promotes it: %s", r.Name, r.Failure)
	case promotes:
		r.State = wire.MirrorDraining
	case sealing && action == wire.MirrorResume:
		r.State = wire.MirrorResuming
	case sealing:
		return host.Invalid("mirror %s is %v; finish with `teralog mirror promote`, or cancel with `teralog mirror resume`", r.Name, from)
	case action == wire.MirrorDelete && r.Recovers():
		return host.Invalid("mirror %s is landing on its cut; wait for that, or end it with `teralog mirror promote --force --no-cut`", r.Name)
	case action == wire.MirrorDelete:
		r.State, r.MovesDelays = wire.MirrorDeleting, false
	case final:
		return host.Invalid("mirror %s is %v and copies nothing any more", r.Name, from)
	case action == wire.MirrorPause:
		if r.State = wire.MirrorPaused; len(r.FailedCopies) > 0 {
			return nil
		}
	default:
		r.State = wire.MirrorRunning
	}
	r.Failure, r.FailedCopies = "", nil
	return nil
}

// Pulls reports whether records are being copied.
func (r Record) Pulls() bool {
	return r.State == wire.MirrorRunning || r.State == wire.MirrorDraining || r.State == wire.MirrorResuming
}

// Forks reports whether the topics are bound to become writable.
func (r Record) Forks() bool {
	return r.State == wire.MirrorPromoting || r.State == wire.MirrorDeleting
}

// Ended reports whether the mirror copies no more. A topic that is still a copy is then bound to become writable.
func (r Record) Ended() bool { return r.Forks() || r.State == wire.MirrorPromoted }

// Recovers reports whether a promotion waits for the checkpointer.
func (r Record) Recovers() bool { return r.choosing || r.recovering }

// TakesCuts reports whether a mirror's checkpointer maintains a base, or recovers to it.
func (r Record) TakesCuts() bool {
	return !r.FromKafka() && (!r.Ended() || r.Recovers())
}

// Promotes reports whether a promotion under way, or a later one of all topics, includes a topic.
func (r Record) Promotes(topic string) bool { return r.Only == nil || cut.MatchesTopic(r.Only, topic) }

// promoteSome returns the record after a request to promote some topics.
func promoteSome(image *coord.Image, rec Record, req *wire.AlterMirrorRequest) (_ Record, changed bool, _ error) {
	patterns, force, links := req.Spec.Topics, req.Action == wire.MirrorForcePromoteTopics, LinksOf(image, rec.Name)
	if err := checkSelection(rec, patterns, links); err != nil {
		return rec, false, err
	}
	links = slices.DeleteFunc(links, func(l Link) bool { return l.Promoted() || !cut.MatchesTopic(patterns, l.Topic.Name) })
	selected := func(f FailedCopy) bool {
		return slices.ContainsFunc(links, func(l Link) bool { return l.Topic.ID == f.ID })
	}
	switch underWay, i := rec.State == wire.MirrorDraining || rec.Forks(), slices.IndexFunc(rec.FailedCopies, selected); {
	case len(links) == 0:
		return rec, false, nil
	case underWay && !slices.Equal(rec.Only, patterns):
		return rec, false, errPartlyPromoting(rec)
	case underWay && (!force || rec.Forks()):
		return rec, false, nil
	case force:
		rec.State = wire.MirrorPromoting
	case i >= 0:
		f := rec.FailedCopies[i]
		return rec, false, host.Invalid("%s/%d has failed, so only --force promotes it: %s", image.TopicByID(f.ID).Name, f.Partition, f.Reason)
	default:
		rec.State = wire.MirrorDraining
	}
	rec.Only, rec.Forced, rec.Failure, rec.FailedCopies = patterns, force, "", slices.DeleteFunc(rec.FailedCopies, selected)
	return rec, true, nil
}

func checkSelection(rec Record, patterns []string, links []Link) error {
	if !rec.FromKafka() {
		return host.Invalid("only a mirror of Kafka promotes some of its topics")
	} else if len(patterns) == 0 || len(patterns) > maxListLength {
		return host.Invalid("--topics takes 1 to %d patterns", maxListLength)
	}
	for i, pattern := range patterns {
		if !slices.ContainsFunc(links, func(l Link) bool { return cut.MatchesTopic(patterns[i:i+1], l.Topic.Name) }) {
			return cmp.Or(checkPatterns(patterns), host.Invalid("no topic of mirror %s matches %.60q", rec.Name, pattern))
		}
	}
	return nil
}

func errPartlyPromoting(rec Record) error {
	return host.Invalid("mirror %s is %v for other topics; wait for that, or cancel it with `teralog mirror resume`", rec.Name, rec.State)
}
