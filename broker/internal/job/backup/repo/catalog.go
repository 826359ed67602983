package repo

import (
	"cmp"
	"errors"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/wire"
)

// An Entry is a backup as a listing shows it.
type Entry struct {
	ID        string
	Manifest  int            // the number of its manifest; 0: it is incomplete
	Kept      bool           // see Keep
	Key       objstore.KeyID // of its manifest
	started   bool
	encrypted bool     // one of its objects is
	keys      []string // ascending: kept, manifests, plans, started
}

func (e Entry) manifestName() string { return e.Key.Name(manifestKey(e.ID, e.Manifest)) }

func (e Entry) errPlain() error {
	return damaged(e.manifestName(), errors.New("it is plain although the backup is encrypted, so no broker wrote it"))
}

var entryKey = regexp.MustCompile(`^backups/([^/]+)/(?:started|kept|plan-\d{8}|manifest-(\d{8}))$`)

// List returns the backups, oldest first.
func (r Repo) List() (all []Entry, _ error) {
	byID := map[string]Entry{}
	for o, err := range r.Store.List(r.Context, "backups/") {
		if err != nil {
			return nil, err
		}
		plain, key := objstore.SplitName(o.Key)
		if m := entryKey.FindStringSubmatch(plain); m != nil && ValidID(m[1]) {
			e := byID[m[1]]
			n, _ := strconv.Atoi(m[2]) // 0 for the other objects
			if n > 0 && n >= e.Manifest {
				e.Manifest, e.Key = n, key
			}
			e.ID, e.keys = m[1], append(e.keys, o.Key)
			e.started = e.started || plain == startedKey(e.ID)
			e.Kept = e.Kept || plain == keptKey(e.ID)
			e.encrypted = e.encrypted || key != 0 && plain != keptKey(e.ID)
			byID[e.ID] = e
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		all = append(all, byID[id])
	}
	return all, nil
}

// Summary reads the totals of a complete backup.
func (r Repo) Summary(e Entry) (Summary, error) {
	switch {
	case e.Manifest == 0:
		return Summary{}, damaged("backups/"+e.ID+"/manifest-*", errors.New("there is none, so the backup is incomplete"))
	case !e.started: // a deposed controller may have written the manifest after a deletion
		return Summary{}, damaged(startedKey(e.ID), objstore.ErrMissing)
	case e.encrypted && e.Key == 0:
		return Summary{}, e.errPlain()
	}
	h, err := r.header(e.ID, e.manifestName())
	h.Scheduled = h.Scheduled && !e.Kept
	return h.Summary, err
}

// Find returns the backup with an id, or for "" the newest complete one.
func Find(all []Entry, id string) (found Entry, _ error) {
	for _, e := range all {
		if e.ID != id && (id != "" || e.Manifest == 0) {
			continue
		}
		if found.ID != "" && Series(found.ID) != Series(e.ID) {
			return e, wire.Errorf(wire.CodeInvalidRequest, "several clusters have backups there; choose one from `teralog backup ls` with --id")
		}
		found = e
	}
	if found.ID == "" {
		return found, wire.Errorf(wire.CodeInvalidRequest, "there is no backup %s at that URL", cmp.Or(id, "that is complete"))
	}
	return found, nil
}

// Keep makes a scheduled backup count as a manual one, which only a command deletes.
func (r Repo) Keep(id string) error {
	return r.Store.Put(r.Context, r.Key.Name(keptKey(id)), strings.NewReader("The last backup before a possible loss.\n"))
}

// Fence returns the fence of a series, for a cluster whose quorum was last recovered at that time.
func (r Repo) Fence(series string, recoveredAt int64) objstore.Fence {
	return objstore.Fence{Store: r.Store, Key: r.Key, Prefix: "owners/" + series + "/", Generation: recoveredAt}
}

// Remove deletes a backup, but none of its chunks.
func (r Repo) Remove(e Entry) error { return r.Delete(e.keys) }

// Delete deletes objects in order.
func (r Repo) Delete(keys []string) error {
	for _, key := range keys {
		if err := r.Store.Delete(r.Context, key); err != nil {
			return err
		}
	}
	return nil
}

func (r Repo) listSeries(series string) ([]Entry, error) {
	all, err := r.List()
	return slices.DeleteFunc(all, func(e Entry) bool { return Series(e.ID) != series }), err
}

// Garbage returns the objects of a series that nothing will need again. It fails if a
// manifest is unreadable, or if a backup of the series was running at any time during the
// call. One that begins later can only have a parent that this call has seen.
func (r Repo) Garbage(series string) (keys []string, _ error) {
	before, err := r.listSeries(series)
	if err != nil {
		return nil, err
	}
	used := map[string]bool{}
	for _, e := range before {
		if e.Manifest == 0 {
			return nil, wire.Errorf(wire.CodeInvalidRequest, "backup %s is incomplete and may be running; if it is not, delete it", e.ID)
		}
		if e.encrypted && e.Key == 0 {
			return nil, e.errPlain()
		}
		m, err := r.Of(e).Manifest(e.ID, e.Manifest)
		if err != nil {
			return nil, err
		}
		for _, p := range m.Partitions() {
			for _, c := range p.Chunks {
				used[c.Key(p.ID)] = true
			}
		}
		for _, key := range e.keys {
			if plain, _ := objstore.SplitName(key); plain != startedKey(e.ID) && plain != keptKey(e.ID) && key != e.manifestName() {
				keys = append(keys, key)
			}
		}
	}
	for o, err := range r.Store.List(r.Context, "records/") {
		if err != nil {
			return nil, err
		}
		if _, c, ok := parseChunk(o.Key); ok && Series(c.Backup) == series && !used[o.Key] {
			keys = append(keys, o.Key)
		}
	}
	after, err := r.listSeries(series)
	if err != nil || !reflect.DeepEqual(before, after) {
		return nil, cmp.Or(err, errors.New("the backups changed while they were listed"))
	}
	return keys, nil
}

// AbortUploads discards the unfinished uploads of a backup that has ended.
func (r Repo) AbortUploads(id string) error {
	all := func(string) bool { return true }
	return cmp.Or(r.Store.AbortUploads(r.Context, "records/"+id+"/", all), r.Store.AbortUploads(r.Context, "backups/"+id+"/", all))
}
