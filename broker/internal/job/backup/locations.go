package backup

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// The tables that say where erasures must be stored. No backup has them.
const (
	locationsTable = "backup-locations" // a location, by the digest of its URL
	catalogTable   = "backup-catalog"   // a catalogEntry, by LOCATION/BACKUP
	sourcesTable   = "backup-sources"   // by the id of a singly restored topic: the ids that it had in backups
)

// A location is a URL with backups of the cluster's topics.
type location struct {
	URL     string
	Series  []string // of those backups; empty once they are gone
	Stored  int64    // the version of the metadata up to which its erasures are stored there
	Job     string   // the last job at the URL that the catalog reflects
	Trouble string   // why the last attempt to store them has failed

	key     string
	version int64
}

// A catalogEntry is what a receipt says of a backup.
type catalogEntry struct {
	Since     int64 // it has no record of the erasures that were finished at this version
	Time      int64 // of its cut, in ms; 0: unknown
	Scheduled bool
	Expires   int64 // by a lifecycle rule, in ms; 0: never
}

func locationKey(url string) string {
	sum := sha256.Sum256([]byte(normalize(url)))
	return fmt.Sprintf("%x", sum[:8])
}

func decode[T any](item coord.Item) (v T) {
	_ = json.Unmarshal(item.Value, &v) // this package has written it, or it is absent
	return v
}

// findLocation returns a location that has the version 0 if it is not recorded.
func findLocation(image *coord.Image, url string) location {
	key := locationKey(url)
	item, _ := image.Get(locationsTable, key)
	l := decode[location](item)
	l.URL, l.key, l.version = url, key, item.Version
	return l
}

func (l location) op() coord.Op {
	op := coord.Op{Table: locationsTable, Key: l.key, Value: []byte(encode(l)), Expect: l.version}
	if l.version == 0 {
		op.Expect = coord.Absent
	}
	return op
}

// locations returns the recorded locations, and those of the backups that older releases have taken, as far as the state shows them.
func locations(image *coord.Image, st *state) (all []location) {
	for item := range image.Items(locationsTable, "") {
		l := decode[location](item)
		l.key, l.version = item.Key, item.Version
		all = append(all, l)
	}
	add := func(url string) {
		if key := locationKey(url); !slices.ContainsFunc(all, func(l location) bool { return l.key == key }) {
			all = append(all, location{URL: url, Series: []string{st.Series}, key: key})
		}
	}
	for _, j := range st.History {
		if j.Action == backupapi.Create && j.State == backupapi.Done && !j.DryRun {
			add(j.URL)
		}
	}
	if st.Schedule != nil && st.ScheduleEndedAt != 0 && len(st.Parents) > 0 {
		add(st.Schedule.URL)
	}
	return slices.DeleteFunc(all, func(l location) bool { return len(l.Series) == 0 })
}

// lastJobAt returns the latest job that has ended at a location.
func (st *state) lastJobAt(l location) backupapi.Job {
	for _, j := range st.History {
		if locationKey(j.URL) == l.key {
			return j
		}
	}
	return backupapi.Job{Job: l.Job}
}

// recordLocation precedes the cut of a backup. It writes the item even if nothing changes, which
// keeps an archiver that has found the location empty from giving it up. earlier lists the location.
func (d *driver) recordLocation(earlier []repo.Entry) error {
	if d.job.DryRun {
		return nil
	}
	image, series := d.s.Node.Image(), repo.Series(d.job.ID)
	l := findLocation(image, d.job.URL)
	switch {
	case slices.Contains(l.Series, series):
	case lastOf(earlier, series) != "":
		l.Stored = 0
	case len(l.Series) == 0:
		l.Stored = finishedThrough(image)
	default:
		l.Stored = min(l.Stored, finishedThrough(image))
	}
	if !slices.Contains(l.Series, series) {
		l.Series = append(l.Series, series)
	}
	ops := []coord.Op{l.op()}
	for _, other := range locations(image, d.s.state()) {
		if other.version == 0 && other.key != l.key { // before the history forgets it
			ops = append(ops, other.op())
		}
	}
	return d.put(ops)
}

// lastOf returns the highest id among the backups of a series, or "".
func lastOf(all []repo.Entry, series string) string {
	for _, e := range slices.Backward(all) {
		if repo.Series(e.ID) == series {
			return e.ID
		}
	}
	return ""
}

// put commits operations that are conditional on the job, in as many commands as they need.
func (d *driver) put(ops []coord.Op) error {
	for len(ops) > 0 {
		some := slices.Clip(erased.Fitting(ops))
		if err := d.submit(func(guard coord.Op) coord.Command { return coord.Put{Ops: append(some, guard)} }); err != nil {
			return err
		}
		ops = ops[len(some):]
	}
	return nil
}

// recordSource makes later erasures of the restored topics reach the backups that those came from.
func (d *driver) recordSource() error {
	all, err := d.repo.List()
	if err != nil {
		return err
	}
	image, series := d.s.Node.Image(), repo.Series(d.job.ID)
	l := findLocation(image, d.job.URL)
	switch {
	case slices.Contains(l.Series, series):
	case series == d.s.state().Series || d.plan.hasErased(image):
		l.Stored = 0
	case len(l.Series) == 0:
		l.Stored = finishedThrough(image)
	}
	isRestored := func(t *repo.Topic) bool { return t.ID >= wire.FirstUserTopic && d.plan.topics[t.ID] != nil }
	for _, e := range all {
		other := repo.Series(e.ID)
		if slices.Contains(l.Series, other) || e.Manifest == 0 {
			continue
		}
		if other != series { // it may be the cluster from which the source was restored
			m, err := d.repo.Of(e).Manifest(e.ID, e.Manifest)
			if err != nil && !lasting(err) {
				return err
			}
			if err != nil || !slices.ContainsFunc(m.Topics, isRestored) {
				continue
			}
		}
		l.Series = append(l.Series, other)
	}
	return d.put(append(append(d.sourceOps(image), pruneSources(image)...), l.op()))
}

// hasErased reports whether the cluster has erased from a topic of the backup.
func (p *plan) hasErased(image *coord.Image) bool {
	inBackup := func(id wire.TopicID) bool { return id >= wire.FirstUserTopic && p.names[id] != "" }
	for part := range erased.Parts(image, "") {
		if inBackup(part.Partition.Topic) || slices.ContainsFunc(sourcesOf(image, part.Partition.Topic), inBackup) {
			return true
		}
	}
	return false
}

func (d *driver) sourceOps(image *coord.Image) (ops []coord.Op) {
	for _, t := range d.plan.Topics {
		if to := d.plan.targets[t.ID].id; to != t.ID && t.ID >= wire.FirstUserTopic {
			ids := append(sourcesOf(image, t.ID), t.ID)
			ops = append(ops, coord.Op{Table: sourcesTable, Key: sourceKey(to), Value: []byte(encode(ids))})
		}
	}
	return ops
}

func sourceKey(id wire.TopicID) string { return fmt.Sprint(uint64(id)) }

// sourcesOf returns the other ids under which backups have the records of a topic.
func sourcesOf(image *coord.Image, id wire.TopicID) []wire.TopicID {
	item, _ := image.Get(sourcesTable, sourceKey(id))
	return decode[[]wire.TopicID](item)
}

// ErasureStatements says for a receipt where an erasure is stored, and which backups may still hold its records.
func (s *Service) ErasureStatements(image *coord.Image, h erased.Header) (all []wire.ErasureStatement) {
	st, version := s.state(), versionOf(image, h)
	for _, l := range locations(image, st) {
		stored := wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: "backups at " + l.URL, Detail: "the erasure is not stored there yet"}
		switch {
		case version <= l.Stored && h.Phase != erased.Searching:
			stored.State, stored.Detail = wire.ErasureConfirmed, "a restore from there applies the erasure"
		case l.Trouble != "" && !slices.Contains(l.Series, st.Series): // the cluster may have no right to write there
			stored.State = wire.ErasureRemains
			stored.Detail = "this cluster was restored from there, and cannot store the erasure there, so another would get the records back: " + l.Trouble
		case l.Trouble != "":
			stored.Detail += ": " + l.Trouble + "; if the location is gone for good, run `teralog backup forget --from " + l.URL + "`"
		}
		all = append(append(all, stored), l.holders(image, st.Schedule, h, version)...)
	}
	return all
}

// holders names the backups that began before an erasure was finished.
func (l location) holders(image *coord.Image, schedule *backupapi.Request, h erased.Header, version int64) (all []wire.ErasureStatement) {
	if schedule != nil && locationKey(schedule.URL) != l.key {
		schedule = nil
	}
	unseen := "a record that only the backup still has, such as one that was compacted, trimmed or still delayed, would return with it"
	if h.Cancelled > 0 {
		unseen += ", as would a delayed record that the erasure has cancelled"
	}
	for item := range image.Items(catalogTable, l.key+"/") {
		if e := decode[catalogEntry](item); e.Since < version || h.Phase != erased.Swept {
			all = append(all, wire.ErasureStatement{State: wire.ErasureRemains, Subject: "backup " + item.Key[len(l.key)+1:],
				Detail: fmt.Sprintf("it may hold the records until %s; a restore leaves them out, but %s", e.expiry(schedule), unseen)})
		}
	}
	return all
}

func (e catalogEntry) expiry(schedule *backupapi.Request) string {
	date := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
	if e.Scheduled && schedule != nil {
		if due := e.Time + int64(schedule.Keep)*schedule.Every; e.Expires == 0 || due < e.Expires {
			return "the schedule deletes it, at about " + date(due)
		}
	}
	if e.Expires != 0 {
		return "a lifecycle rule deletes it on " + date(e.Expires)
	}
	return "you delete it"
}
