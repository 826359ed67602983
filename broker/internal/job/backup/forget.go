package backup

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// forget gives up a location that is gone for good, without accessing it. The erasures that it lacks go on naming it.
func (s *Service) forget(url string, done func(error)) {
	image, st, l := s.Node.Image(), s.state(), findLocation(s.Node.Image(), url)
	switch {
	case st.Schedule != nil && locationKey(st.Schedule.URL) == l.key, st.Job.active() && locationKey(st.Job.URL) == l.key:
		done(invalid("the schedule or the running job uses that URL; see `teralog backup status`"))
		return
	case l.version == 0 && !slices.ContainsFunc(locations(image, st), func(other location) bool { return other.key == l.key }):
		done(invalid("the cluster knows of no backups at that URL; `teralog erasure describe` names those that it knows"))
		return
	case l.version != 0 && len(l.Series) == 0:
		done(nil)
		return
	}
	var ops []coord.Op
	for _, h := range changedSince(image, l.Stored) {
		ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "backups at " + url,
			Detail: "the location was forgotten before the erasure was stored there; a restore from there would bring the records back"}))
	}
	for item := range image.Items(catalogTable, l.key+"/") {
		ops = append(ops, coord.Op{Table: catalogTable, Key: item.Key, Delete: true})
	}
	l.Series, l.Trouble = nil, ""
	s.putAll(append(ops, l.op()), done)
}

// putAll commits operations in order, in as many commands as they need.
func (s *Service) putAll(ops []coord.Op, done func(error)) {
	some := erased.Fitting(ops)
	s.Node.Submit(coord.Put{Ops: some}, func(_ coord.Result, err error) {
		switch {
		case errors.Is(err, wire.CodeConflict): // with the archiver
			done(errBusy)
		case err != nil || len(some) == len(ops):
			done(err)
		default:
			s.putAll(ops[len(some):], done)
		}
	})
}

// maxDeletedSources bounds the items of sourcesTable whose topics are deleted. Such an item
// is needed again only if its topic is restored from a backup, and then erased from.
const maxDeletedSources = 1000

// pruneSources deletes the oldest items beyond that bound.
func pruneSources(image *coord.Image) (ops []coord.Op) {
	deleted := slices.DeleteFunc(slices.Collect(image.Items(sourcesTable, "")), func(item coord.Item) bool {
		id, _ := strconv.ParseUint(item.Key, 10, 64) // sourceKey has written it
		return image.TopicByID(wire.TopicID(id)) != nil
	})
	slices.SortStableFunc(deleted, func(a, b coord.Item) int { return cmp.Compare(a.Version, b.Version) })
	for _, item := range deleted[:max(len(deleted)-maxDeletedSources, 0)] {
		ops = append(ops, coord.Op{Table: sourcesTable, Key: item.Key, Delete: true})
	}
	return ops
}
