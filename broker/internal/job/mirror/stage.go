package mirror

import "github.com/teralog/teralog/wire"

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
func (r record) Stage() Stage {
	switch {
	case r.state != wire.MirrorPromoting:
		return Stage(r.state.String())
	case r.choosing:
		return Choosing
	case r.landing:
		return Recovering
	case r.movesDelays:
		return MovingDelays
	}
	return Forking
}

// next returns r after the work of its stage. For a drain, see Drained.
func (r record) next() record {
	switch r.Stage() {
	case Resuming:
		return r.in(wire.MirrorRunning, r.failure)
	case Choosing:
		r.choosing, r.landing = false, true
	case Recovering:
		r.landing = false
	case MovingDelays:
		return r.in(wire.MirrorPromoting, "")
	case Forking:
		return r.in(wire.MirrorPromoted, "")
	}
	return r
}

// drained ends the part of a planned promotion that can be cancelled.
func (r record) drained(hasDelays, hasCut bool) record {
	r = r.in(wire.MirrorPromoting, "")
	r.movesDelays, r.landing = hasDelays, hasDelays && hasCut
	return r
}

// refused cancels a drain.
func (r record) refused(reason string) record { return r.in(wire.MirrorResuming, reason) }

// partlyPromoted returns to copying after some topics of a Kafka source have forked.
func (r record) partlyPromoted() record { return r.in(wire.MirrorRunning, "") }

// halted stops a running mirror whose topics have all failed, or too many of them.
func (r record) halted() record {
	r.state, r.failed = wire.MirrorFailed, r.failed[:min(len(r.failed), maxFailedTopics)]
	return r
}

func (r record) in(state wire.MirrorState, failure string) record {
	r.state, r.failure, r.movesDelays, r.landing = state, failure, false, false
	if state != wire.MirrorPromoting {
		r.only, r.forced = nil, r.forced && state != wire.MirrorRunning
	}
	return r
}

// requested returns r after an operator's action on all of its topics, from wire.MirrorPause on.
func (r record) requested(action wire.MirrorAction, hasCuts bool) (next record, changed bool, _ error) {
	next = r
	err := next.apply(action)
	next.only = nil
	if action == wire.MirrorForcePromote && r.state < wire.MirrorPromoting {
		next.choosing = hasCuts
	}
	changed = next.state != r.state || next.failure != r.failure || next.forced != r.forced || next.lands() != r.lands()
	return next, changed || r.only != nil, err
}
