package mirror

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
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
func (s *host) request(done func(error), run func(*task.Coro) error) {
	if !s.requests.TryTake(1) {
		done(errBusy)
		return
	}
	s.coroutines.Go(func(co *task.Coro) error {
		if err := co.Wait(s.Barrier); err != nil {
			return err
		}
		return run(co)
	}, func(err error) {
		s.requests.Give(1)
		if wire.CodeOf(err) == wire.CodeConflict {
			err = wire.Errorf(wire.CodeBusy, "the mirror changed during the request")
		}
		done(err)
	})
}

// Alter carries out a user's request. submit decides its commands in that user's name.
func (s *Service) Alter(req *wire.AlterMirrorRequest, submit Submit, done func(error)) {
	s.request(done, func(co *task.Coro) error {
		image := s.Image()
		if req.Action == wire.MirrorDelete && strings.Contains(req.Spec.Name, "@") {
			return s.Source.dropHolds(co, image, req.Spec.Name, submit)
		}
		if req.Action == wire.MirrorAcceptGaps {
			return s.acceptGaps(co, image, req, submit)
		}
		rec, changed, err := altered(image, req, s.Keys)
		if err != nil || !changed {
			return err
		}
		planned := req.Action == wire.MirrorPromote || req.Action == wire.MirrorPromoteTopics
		if planned || req.Action <= wire.MirrorSetAccess {
			if err := checkSource(co, s.host, &rec); err != nil {
				return err
			}
		}
		if req.Action <= wire.MirrorSetAccess {
			if rec, err = (vault{s.Keys}).encrypt(rec); err != nil {
				return invalid("%v", err)
			}
		}
		return s.commit(co, submit, coord.Put{Ops: []coord.Op{rec.op()}})
	})
}

// altered returns the record after a request.
func altered(image *coord.Image, req *wire.AlterMirrorRequest, keys *objstore.Keyring) (rec record, changed bool, err error) {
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
	case req.Action == wire.MirrorPromoteTopics || req.Action == wire.MirrorForcePromoteTopics:
		return promoteSome(image, rec, req)
	case req.Action == wire.MirrorPromote && rec.only != nil:
		return rec, false, errPartlyPromoting(rec)
	case req.Action > wire.MirrorSetAccess:
		return rec.requested(req.Action, rec.takesCuts(image) && image.Partition(storePartition) != nil)
	case rec.state >= wire.MirrorPromoting:
		return rec, false, invalid("mirror %s is %v and cannot be changed", rec.Name, rec.state)
	case rec.FromKafka() != req.Spec.FromKafka():
		return rec, false, invalid("the source of a mirror cannot change between %s and Teralog's protocol", wire.KafkaScheme)
	case req.Action == wire.MirrorUpdate && rec.Access.Mechanism == wire.SASLPlain && !slices.Equal(rec.Source, req.Spec.Source):
		return rec, false, invalid("PLAIN would reveal the stored password to the new source; give the credentials again")
	case req.Action == wire.MirrorUpdate && rec.Access.Mechanism == wire.OAuthBearer && !slices.Equal(rec.Source, req.Spec.Source):
		return rec, false, invalid("the new source would get the mirror's tokens; give the credentials again")
	}
	spec := req.Spec
	if req.Action == wire.MirrorUpdate {
		if spec.Access, err = (vault{keys}).access(rec); err != nil {
			return rec, false, invalid("%v", err)
		}
	}
	rec.MirrorSpec, rec.secrets = spec, encryptedSecrets{}
	return rec, true, checkSpec(image, rec.MirrorSpec)
}

// apply changes the state. Repeating an action has no effect.
func (r *record) apply(action wire.MirrorAction) error {
	if action == wire.MirrorPromoteWithoutCut {
		action, r.choosing, r.landing = wire.MirrorForcePromote, false, false
	}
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
	case action == wire.MirrorDelete && r.lands():
		return invalid("mirror %s is landing on its cut; wait for that, or end it with `teralog mirror promote --force --no-cut`", r.Name)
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
func checkSource(co *task.Coro, s *host, rec *record) error {
	r := newDryRun(s, *rec)
	defer r.close()
	err := co.Steps(r.listSource, r.syncTopics)
	if err == nil && rec.FromKafka() {
		err = aclCopier(r.copier()).sync(co)
	} else if err == nil && rec.state == wire.MirrorDraining {
		err = r.sealSource(co)
	}
	if err == nil && !rec.FromKafka() {
		err = r.copier().syncAccess(co)
	}
	if err == nil {
		rec.cluster = r.source.cluster
		return nil
	}
	_, refused := errors.AsType[refusal](err)
	if !refused && rec.state == wire.MirrorDraining && !errors.Is(err, wire.CodeDenied) {
		err = errors.Join(err, errors.New("if the source is gone, promote with --force"))
	}
	return invalid("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
}

func (s *Source) dropHolds(co *task.Coro, image *coord.Image, name string, submit Submit) error {
	var ops []coord.Op
	for item := range image.Items(holdsTable, "") {
		if _, holder := splitKey(item.Key); holder == name {
			ops = append(ops, coord.Op{Table: holdsTable, Key: item.Key, Delete: true})
		}
	}
	if len(ops) == 0 {
		return errUnknown(name)
	}
	return s.putAll(co, submit, ops)
}

func (s *host) putAll(co *task.Coro, submit Submit, ops []coord.Op) error {
	return each(co, slices.Collect(slices.Chunk(ops, maxDeletes)), func(co *task.Coro, ops []coord.Op) error {
		return s.commit(co, submit, coord.Put{Ops: ops})
	})
}
