package backup

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// The pause after a pass lets the changes of an erasure share an upload. It grows while a location fails.
const minArchivePause, maxArchivePause = time.Second, time.Minute

// An archiver stores the erasures beside the backups while its broker is the controller.
// Its fields belong to its queue, on which it may wait for a store.
type archiver struct {
	s        *Service
	passes   *task.Group
	task     *work.Task
	running  atomic.Bool
	pause    time.Duration
	nextPass time.Duration
}

func newArchiver(s *Service) *archiver {
	queue := s.Work.NewDetachedQueue("storing erasures beside backups", 1, 1)
	a := &archiver{s: s, passes: queue.NewGroup()}
	a.task = queue.NewTask(a.tick)
	return a
}

// due returns the locations that lack a change of the erasures, or whose backups a job has changed.
func (a *archiver) due(image *coord.Image) []location {
	st, version := a.s.state(), erasuresVersion(image)
	return slices.DeleteFunc(locations(image, st), func(l location) bool { return l.Stored >= version && l.Job == st.lastJobAt(l).Job })
}

func (a *archiver) tick() {
	switch now := a.s.Node.Now().Mono; {
	case a.running.Load() || len(a.due(a.s.Node.Image())) == 0:
	case a.s.Node.Coord().Controller() != a.s.Node.ID():
		a.task.WakeAt(now + maxRetryPause) // it may become the controller
	case now < a.nextPass:
		a.task.WakeAt(a.nextPass)
	default:
		a.running.Store(true)
		a.passes.Go(a.pass, func(error) {
			a.running.Store(false)
			a.task.Wake()
		})
	}
}

func (a *archiver) pass(co *task.Coro) error {
	image, pause := a.s.Node.Image(), minArchivePause
	for _, l := range a.due(image) {
		var ops []coord.Op
		err := co.Try(func() (err error) {
			ops, err = a.update(image, l)
			return err
		})
		if err != nil {
			pause = task.Backoff(a.pause, minArchivePause, maxArchivePause)
			if l.Trouble != text(err) {
				l.Trouble = text(err)
				ops = []coord.Op{l.op()}
			}
		}
		for len(ops) > 0 { // after a failure, the location is still due
			some := erased.Fitting(ops)
			if _, err := task.Await(co, func(done func(coord.Result, error)) { a.s.Node.Submit(coord.Put{Ops: some}, done) }); err != nil {
				break
			}
			ops = ops[len(some):]
		}
	}
	a.pause, a.nextPass = pause, a.s.Node.Now().Mono+pause
	return nil
}

// update brings a location up to an image, and returns the operations that record this. The listing
// follows the image, so a backup that it lacks has no record of the erasures that were finished there.
func (a *archiver) update(image *coord.Image, l location) (ops []coord.Op, _ error) {
	r, err := a.s.open(a.s.ctx, l.URL)
	if err != nil {
		return nil, err
	}
	backups, err := r.List()
	if err != nil {
		return nil, err
	}
	backups = slices.DeleteFunc(backups, func(e repo.Entry) bool { return !slices.Contains(l.Series, repo.Series(e.ID)) })
	lastJob := a.s.state().lastJobAt(l)
	removed := lastJob.Action == backupapi.Delete || lastJob.State == backupapi.Failed
	for _, h := range changedSince(image, l.Stored) {
		if len(backups) == 0 && !removed {
			ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "backups at " + l.URL,
				Detail: "none were found; if they have been moved, a restore from their new place would bring the records back"}))
		}
		if err := a.store(r, image, l, h, backups); err != nil {
			return nil, err
		}
	}
	if l.Job != lastJob.Job && slices.Contains(l.Series, a.s.state().Series) {
		if err := removeErasures(r, l.Series); err != nil {
			a.s.Log.Warn("the erasures of deleted backups were not removed", "err", err) // the next job leads to another attempt
		}
	}
	entries, err := catalogOps(r, image, l, backups)
	if err != nil {
		return nil, err
	}
	l.Stored, l.Job, l.Trouble = erasuresVersion(image), lastJob.Job, ""
	if len(backups) == 0 {
		l.Series = nil
	}
	return append(append(ops, entries...), l.op()), nil
}

// store writes an erasure for each series that has a backup.
func (a *archiver) store(r repo.Repo, image *coord.Image, l location, h erased.Header, backups []repo.Entry) error {
	content := snapshotOf(image, h)
	if len(content.Parts) == 0 || len(backups) == 0 || isImported(image, h.ID, l) {
		return nil
	}
	if err := a.s.Store.Keys.Writable(); err != nil {
		return err
	}
	for _, series := range l.Series {
		open := repo.Erasure{Series: series, ID: h.ID, Writer: a.s.state().Series, Through: repo.Unfinished, Key: a.s.Store.Keys.Current()}
		e := open
		if h.Phase == erased.Swept {
			e.Through = lastOf(backups, series)
		}
		if e.Through == "" {
			continue
		}
		if err := r.PutErasure(e, content); err != nil {
			return err
		}
		if e != open {
			_ = r.Delete([]string{open.Name()}) // or else removeErasures does
		}
	}
	return nil
}

// removeErasures deletes the objects that concern no backup any more.
func removeErasures(r repo.Repo, allSeries []string) error {
	for _, series := range allSeries {
		current, obsolete, err := r.Erasures(series)
		if err != nil {
			return err
		}
		backups, err := r.List() // second, so that it has every backup that the erasures' writers have seen
		if err != nil {
			return err
		}
		oldest := slices.IndexFunc(backups, func(e repo.Entry) bool { return repo.Series(e.ID) == series })
		for _, e := range current {
			if e.Through != repo.Unfinished && (oldest < 0 || !e.Concerns(backups[oldest].ID)) {
				obsolete = append(obsolete, e)
			}
		}
		for _, e := range obsolete {
			if err := r.Delete([]string{e.Name()}); err != nil {
				return err
			}
		}
	}
	return nil
}

// catalogOps makes the catalog of a location match its backups.
func catalogOps(r repo.Repo, image *coord.Image, l location, backups []repo.Entry) (ops []coord.Op, _ error) {
	listed := map[string]bool{}
	for _, b := range backups {
		key := l.key + "/" + b.ID
		item, known := image.Get(catalogTable, key)
		old := decode[catalogEntry](item)
		e := old
		if listed[key] = true; !known {
			e.Since = l.Stored
		}
		if e.Time == 0 && b.Manifest != 0 {
			sum, err := r.Summary(b)
			lifetime, lifetimeErr := r.Of(b).Lifetime(b.ID)
			if err != nil && !lasting(err) { // a damaged backup is named without its expiry
				return nil, err
			}
			e.Time, e.Scheduled = sum.Time, sum.Scheduled
			if lifetimeErr == nil && !lifetime.Expires.IsZero() {
				e.Expires = lifetime.Expires.UnixMilli()
			}
		}
		if e.Scheduled = e.Scheduled && !b.Kept; !known || e != old {
			ops = append(ops, coord.Op{Table: catalogTable, Key: key, Value: []byte(encode(e))})
		}
	}
	for item := range image.Items(catalogTable, l.key+"/") {
		if !listed[item.Key] {
			ops = append(ops, coord.Op{Table: catalogTable, Key: item.Key, Delete: true})
		}
	}
	return ops, nil
}

// erasureTables hold what is stored beside the backups. The versions of all tables and items share one counter.
var erasureTables = [...]string{erased.HeadersTable, erased.OpenTable, erased.FinishedTable}

func erasuresVersion(image *coord.Image) (version int64) {
	for _, table := range erasureTables {
		version = max(version, image.TableVersion(table))
	}
	return version
}

// versionOf returns that of an erasure's last change.
func versionOf(image *coord.Image, h erased.Header) int64 {
	version := h.Version
	for _, table := range erasureTables[1:] {
		for item := range image.Items(table, h.ID+"/") {
			version = max(version, item.Version)
		}
	}
	return version
}

// finishedThrough returns a version after which every unfinished erasure has changed.
func finishedThrough(image *coord.Image) int64 {
	version := erasuresVersion(image)
	for h := range erased.Headers(image) {
		if h.Phase != erased.Swept {
			version = min(version, h.Version-1)
		}
	}
	return version
}

// changedSince returns the erasures that have changed after a version. It decodes no others.
func changedSince(image *coord.Image, version int64) (all []erased.Header) {
	ids := map[string]bool{}
	for _, table := range erasureTables {
		if image.TableVersion(table) <= version {
			continue
		}
		for item := range image.Items(table, "") {
			if item.Version > version {
				id, _, _ := strings.Cut(item.Key, "/")
				ids[id] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if h, found := erased.Find(image, id); found {
			all = append(all, h)
		}
	}
	return all
}
