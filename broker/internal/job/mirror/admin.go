package mirror

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	maxMirrors       = 32
	maxListLength    = 256 // of addresses or patterns
	minRate, maxRate = 1 << 10, 1 << 40
)

var errBusy = &wire.Error{Code: wire.CodeBusy, Message: "too many mirror requests are under way", RetryAfter: retryDelay}

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

func errUnknown(name string) error {
	return wire.Errorf(wire.CodeUnknownMirror, "there is no mirror %.60q", name)
}

// request admits a request and runs it on the serial queue with current metadata.
func (s *Service) request(done func(error), run func(done func(error))) {
	if !s.requests.TryTake(1) {
		done(errBusy)
		return
	}
	finish := func(err error) {
		s.requests.Give(1)
		if wire.CodeOf(err) == wire.CodeConflict {
			err = wire.Errorf(wire.CodeBusy, "the mirror changed during the request")
		}
		done(err)
	}
	s.Barrier(s.then(onSuccess(finish, func() { run(finish) })))
}

// Alter carries out a user's request. submit decides its commands in that user's name.
func (s *Service) Alter(req *wire.AlterMirrorRequest, submit Submit, done func(error)) {
	if err := s.Image().Require(coord.Level2, "mirrors"); err != nil {
		done(err)
		return
	}
	s.request(done, func(done func(error)) {
		image := s.Image()
		if req.Action == wire.MirrorDelete && strings.Contains(req.Spec.Name, "@") {
			s.dropHolds(image, req.Spec.Name, submit, done)
			return
		}
		if req.Action == wire.MirrorAcceptGaps {
			s.acceptGaps(image, req, submit, done)
			return
		}
		rec, changed, err := altered(image, req)
		if err != nil || !changed {
			done(err)
			return
		}
		store := func() { s.submit(submit, coord.Put{Ops: []coord.Op{rec.op()}}, done) }
		if req.Action > wire.MirrorSetAccess && req.Action != wire.MirrorPromote && req.Action != wire.MirrorPromoteTopics {
			store()
			return
		}
		s.checkSource(&rec, onSuccess(done, store))
	})
}

// altered returns the record after a request.
func altered(image *coord.Image, req *wire.AlterMirrorRequest) (rec record, changed bool, err error) {
	item, exists := image.Get(mirrorsTable, req.Spec.Name)
	if exists {
		rec = readRecord(item)
	}
	switch creates := req.Action == wire.MirrorCreate; {
	case creates && exists && rec.id == req.Request:
		return rec, false, nil
	case creates && exists:
		return rec, false, invalid("mirror %s exists already and is %v", rec.Name, rec.state)
	case creates && len(slices.Collect(image.Items(mirrorsTable, ""))) >= maxMirrors:
		return rec, false, invalid("a cluster has at most %d mirrors", maxMirrors)
	case creates:
		return record{MirrorSpec: req.Spec, id: req.Request, version: coord.Absent}, true, checkSpec(image, req.Spec)
	case !exists:
		return rec, false, errUnknown(req.Spec.Name)
	case req.Action >= wire.MirrorPromoteTopics:
		return promoteSome(image, rec, req)
	case req.Action == wire.MirrorPromote && rec.only != nil:
		return rec, false, errPartlyPromoting(rec)
	case req.Action > wire.MirrorSetAccess:
		was := rec
		err = rec.apply(req.Action)
		rec.only = nil
		return rec, rec.state != was.state || rec.failure != was.failure || rec.forced != was.forced || was.only != nil, err
	case rec.state >= wire.MirrorPromoting:
		return rec, false, invalid("mirror %s is %v and cannot be changed", rec.Name, rec.state)
	case rec.FromKafka() != req.Spec.FromKafka():
		return rec, false, invalid("the source of a mirror cannot change between %s and Teralog's protocol", wire.KafkaScheme)
	case req.Action == wire.MirrorUpdate && rec.Access.Mechanism == wire.SASLPlain && !slices.Equal(rec.Source, req.Spec.Source):
		return rec, false, invalid("PLAIN would reveal the stored password to the new source; give the credentials again")
	}
	access := rec.Access
	if rec.MirrorSpec = req.Spec; req.Action == wire.MirrorUpdate {
		rec.Access = access
	}
	return rec, true, checkSpec(image, rec.MirrorSpec)
}

// apply changes the state. Repeating an action has no effect.
func (r *record) apply(action wire.MirrorAction) error {
	from := r.state
	sealing, final := from == wire.MirrorDraining || from == wire.MirrorResuming, from >= wire.MirrorPromoting
	switch promotes := action == wire.MirrorPromote || action == wire.MirrorForcePromote; {
	case action == wire.MirrorForcePromote && r.movesDelays:
		r.forced, r.movesDelays = true, false
	case promotes && final:
		r.forced = r.forced || r.only != nil // the other topics have not drained
	case action == wire.MirrorForcePromote:
		r.state, r.forced = wire.MirrorPromoting, true
	case promotes && r.hasFailed():
		return invalid("a topic of mirror %s has failed, so only --force promotes it: %s", r.Name, r.failure)
	case promotes:
		r.state = wire.MirrorDraining
	case sealing && action == wire.MirrorResume:
		r.state = wire.MirrorResuming
	case sealing:
		return invalid("mirror %s is %v; finish with `teralog mirror promote`, or cancel with `teralog mirror resume`", r.Name, from)
	case action == wire.MirrorDelete:
		r.state, r.movesDelays = wire.MirrorDeleting, false
	case final:
		return invalid("mirror %s is %v and copies nothing any more", r.Name, from)
	case action == wire.MirrorPause:
		if r.state = wire.MirrorPaused; len(r.failed) > 0 {
			return nil
		}
	default:
		r.state = wire.MirrorRunning
	}
	r.failure, r.failed = "", nil
	return nil
}

func checkSpec(image *coord.Image, spec wire.MirrorSpec) error {
	switch {
	case !wire.ValidName(spec.Name):
		return wire.Errorf(wire.CodeInvalidName, "%.60q cannot name a mirror: use A-Z a-z 0-9 . _ -", spec.Name)
	case len(spec.Source) == 0 || len(spec.Topics) == 0 || max(len(spec.Source), len(spec.Topics), len(spec.Groups)) > maxListLength:
		return invalid("a mirror needs 1 to %d source addresses and topic patterns", maxListLength)
	case spec.Rate != 0 && (spec.Rate < minRate || spec.Rate > maxRate):
		return invalid("the rate must be 0 for no limit, or %s to %s per second", wire.FormatSize(minRate), wire.FormatSize(maxRate))
	case !spec.Codec.Known() || spec.Replication < 0:
		return invalid("unsupported codec %v or replication factor %d", spec.Codec, spec.Replication)
	}
	if _, err := dialOptions(spec.Access); err != nil {
		return invalid("TLS: %v", err)
	}
	return cmp.Or(checkAddresses(spec), checkPatterns(spec.Topics), checkKafka(image, spec))
}

func checkPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := path.Match(pattern, ""); err != nil {
			return invalid("pattern %.60q is malformed", pattern)
		}
		if pattern == ".*" || !wire.ValidName(strings.NewReplacer("*", "x", "?", "x", "[", "x", "]", "x").Replace(pattern)) {
			return invalid("%.60q is not a topic pattern: use names with the wildcards * and ?, such as 'orders*'", pattern)
		}
	}
	return nil
}

// checkSource makes sure that the source answers and that each matching topic can
// be mirrored or, for a promotion, sealed. It notes the source's cluster id in rec.
func (s *Service) checkSource(rec *record, done func(error)) {
	r := &round{runner: newRunner(s, *rec, nil), dryRun: true}
	steps := []func(func(error)){r.listSource, r.syncTopics}
	if rec.FromKafka() {
		steps = append(steps, aclCopier{r}.sync)
	} else if rec.state == wire.MirrorDraining {
		steps = append(steps, r.setSourceRole("sealed"))
	}
	chain(func(err error) {
		r.close()
		rec.cluster = r.source.cluster
		_, refused := errors.AsType[refusal](err)
		if err != nil && !refused && rec.state == wire.MirrorDraining && !errors.Is(err, wire.CodeDenied) {
			err = errors.Join(err, errors.New("if the source is gone, promote with --force"))
		}
		if err != nil {
			err = invalid("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
		}
		done(err)
	}, steps...)
}

func (s *Service) dropHolds(image *coord.Image, name string, submit Submit, done func(error)) {
	var ops []coord.Op
	for item := range image.Items(holdsTable, "") {
		if _, holder := splitKey(item.Key); holder == name {
			ops = append(ops, coord.Op{Table: holdsTable, Key: item.Key, Delete: true})
		}
	}
	if len(ops) == 0 {
		done(errUnknown(name))
		return
	}
	s.putAll(submit, ops, done)
}

func (s *Service) putAll(submit Submit, ops []coord.Op, done func(error)) {
	each(s, slices.Collect(slices.Chunk(ops, maxDeletes)), func(ops []coord.Op, done func(error)) { s.submit(submit, coord.Put{Ops: ops}, done) }, done)
}
