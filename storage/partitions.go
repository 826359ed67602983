package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A FoundPartition is a folder that OpenDir met where partitions lie, the
// metadata log's included.
type FoundPartition struct {
	Topic string // as the manifest says; as the path says if Err is set
	ID    wire.PartitionID
	Path  string
	Err   error // why it cannot be opened: no manifest, a damaged one, one of another place
}

// Partitions returns what OpenDir found, sorted by path. Folders that a Create
// left behind before it was done are not among them.
func (d *Dir) Partitions() []FoundPartition { return d.found }

// Create makes an empty partition, durable when it returns. It wraps
// fs.ErrExist if there is one, or anything else of its name that holds bytes,
// and refuses an id that is Known: that partition is lost, not new. Several may
// be made at once.
func (d *Dir) Create(topic string, id wire.PartitionID, o Options, now mem.Now) (*Log, error) {
	return d.create(topic, id, o, nil, now)
}

func (d *Dir) create(topic string, id wire.PartitionID, o Options, markers []string, now mem.Now) (*Log, error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	if !statefile.IsInternal(topic, id.Topic) && id.Topic != wire.MetadataTopic && !wire.ValidName(topic) {
		return nil, wire.Errorf(wire.CodeInvalidName, "topic name %q", topic)
	}
	if d.Known(id) {
		return nil, fmt.Errorf("create partition %v: it previously existed in %s and is missing", id, d.path)
	}
	if err := d.Journal().replayed(id); err != nil {
		return nil, fmt.Errorf("create partition %v: %w", id, err)
	}
	if err := d.saveStalePoints(); err != nil {
		return nil, fmt.Errorf("create partition %v: %w", id, err)
	}
	dir := partitionPath(d.path, topic, id)
	var l *Log
	err := d.withReserve(func() (err error) {
		if err := d.clearLeftover(dir); err != nil { // also that of the attempt without the reserve
			return err
		}
		l, err = d.make(dir, statefile.Manifest{Topic: topic, ID: id, Created: now.Wall}, o, markers, now)
		return err
	})
	if err != nil {
		return nil, d.settle(fmt.Errorf("create partition %v: %w", id, noRoom(err)))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setPath(id, dir)
	d.open[id] = true
	return l, nil
}

// saveStalePoints rewrites recovery-points if it may hold points of deleted partitions or
// of a failed save. Such a point would misdescribe a log that is created again or truncated.
func (d *Dir) saveStalePoints() error {
	d.mu.Lock()
	stale := len(d.forgotten) > 0
	d.mu.Unlock()
	if !stale {
		return nil
	}
	return d.SavePoints(nil)
}

// forgetSetAside drops the recovery points that a crash has left of deleted partitions.
// A restore can use their ids again, and would find each replica lost.
func (d *Dir) forgetSetAside() error {
	entries, err := d.fs.ReadDir(d.in(deletedName))
	for _, e := range entries {
		var id wire.PartitionID
		if _, err := fmt.Sscanf(e.Name, "%d-%d", &id.Topic, &id.Partition); err == nil && d.paths[id] == "" {
			d.forget(id)
		}
	}
	return err
}

// clearLeftover removes what a Create left that was not done. Only a manifest
// makes a partition, and without one there are no acknowledged bytes.
func (d *Dir) clearLeftover(dir string) error {
	es, err := d.fs.ReadDir(dir)
	if notExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if holdsBytes(es) || slices.ContainsFunc(es, func(e vfs.Entry) bool { return e.Name == manifestName }) {
		return fmt.Errorf("%s: %w", dir, fs.ErrExist)
	}
	return d.fs.RemoveAll(dir)
}

// make writes the manifest last: createLog has made the names durable that it
// vouches for.
func (d *Dir) make(dir string, m statefile.Manifest, o Options, markers []string, now mem.Now) (l *Log, err error) {
	defer func() {
		if err != nil {
			d.fs.Remove(path.Join(dir, manifestName)) // this needs no descriptor
			d.fs.RemoveAll(dir)                       // else the next Create does
		}
	}()
	if err := d.makeFolder(dir); err != nil {
		return nil, err
	}
	l, err = createLog(d.fs, dir, m.Topic, m.ID, o, d.files, now)
	if err != nil {
		return nil, err
	}
	err = d.Journal().enter(m.ID, dir)
	for i := 0; i < len(markers) && err == nil; i++ {
		err = l.home.setMarker(markers[i], true)
	}
	if err == nil {
		err = writeManifest(d.fs, dir, m)
	}
	if err != nil {
		l.release()
		return nil, err
	}
	return l, nil
}

// makeFolder makes a partition's folder, durably. That of its topic, which several
// may need at once, is durable before any of them goes on.
func (d *Dir) makeFolder(dir string) error {
	topic := path.Dir(dir)
	d.making.Lock()
	_, err := d.fs.Stat(topic)
	if notExist(err) {
		if err = mkdirSynced(d.fs, topic); err != nil {
			d.fs.Remove(topic) // or the next attempt would take its name for durable
		}
	}
	d.making.Unlock()
	if err != nil {
		return err
	}
	return mkdirSynced(d.fs, dir)
}

// Open recovers a partition: steps 3 to 7. What was found and done is in the
// log's Recovery.
func (d *Dir) Open(topic string, id wire.PartitionID, o Options, now mem.Now) (*Log, error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	dir := partitionPath(d.path, topic, id)
	m, err := readManifest(d.fs, dir)
	if err == nil && (m.ID != id || m.Topic != topic) {
		err = fmt.Errorf("%s: the manifest is that of topic %q, partition %v", dir, m.Topic, m.ID)
	}
	if err == nil { // recovery may cut a log that this process had open
		err = d.Journal().release(id, dir, allSegments)
	}
	// The metadata log has a restart file of its own, in another format.
	if err == nil && id.Topic != wire.MetadataTopic {
		err = d.settle(d.resumeRestart(dir, id))
	}
	if err != nil {
		return nil, fmt.Errorf("open partition %v: %w", id, err)
	}
	l, err := openLog(d.fs, dir, topic, id, o, d.openState(id), now)
	if err != nil {
		return nil, d.settle(fmt.Errorf("open partition %v: %w", id, err))
	}
	if r := l.Recovery(); r.Touched() {
		d.say("%v", r)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[id] = true
	return l, nil
}

// openState hands out what is known about a log. The end of the last clean stop
// is given once: after that the log moves on.
func (d *Dir) openState(id wire.PartitionID) openState {
	fence := d.Journal().fence(id)
	d.mu.Lock()
	defer d.mu.Unlock()
	s := openState{Warm: d.start.warm || d.open[id], Reopened: d.open[id], Alive: d.alive, Quarantine: d.in(quarantineName), Files: d.files}
	s.Fence = fence
	s.Replica, s.WithReserve = id.Topic != wire.MetadataTopic, d.withReserve
	if p, ok := d.points[id]; ok {
		s.Point = (*Point)(&p)
	}
	s.CacheLost = d.suspect
	s.Untrimmed = s.Replica && s.Point == nil && !d.noPoints
	if e, ok := d.ends[id]; ok {
		s.Clean = &CleanEnd{Point(e.Point), e.Position, e.HeaderCRC}
		delete(d.ends, id)
	}
	return s
}

// Delete takes partitions out of the directory, durably, into deleted/, where
// Purge unlinks them. It is to follow a committed delete of their ids. Their logs
// may still be open, for readers. Known names none of them any more. The error
// wraps fs.ErrNotExist if none of them is here; after another one some are gone.
func (d *Dir) Delete(ids ...wire.PartitionID) error {
	if err := d.usable(); err != nil {
		return err
	}
	d.deleting.Add(1)
	defer d.deleting.Add(-1)
	defer d.purgeDue.Store(true)
	var here []wire.PartitionID
	var moves []move
	for _, id := range ids {
		if err := d.Journal().leave(id); err != nil {
			return fmt.Errorf("delete partition: %w", err)
		}
		d.mu.Lock()
		dir, ok := d.paths[id]
		d.mu.Unlock()
		if !ok {
			d.forget(id)
			continue
		}
		here, moves = append(here, id), append(moves, move{dir, path.Join(d.in(deletedName), id.String())})
	}
	if len(here) == 0 {
		return fmt.Errorf("delete partitions %v: %w", ids, fs.ErrNotExist)
	}
	for _, m := range moves {
		// A power cut in the middle of a move may have left both names.
		if err := d.fs.RemoveAll(m.to); err != nil {
			return fmt.Errorf("delete partition: %w", err)
		}
	}
	n, err := d.move(moves...)
	for _, id := range here[:n] {
		d.forget(id)
	}
	if err != nil {
		return d.settle(fmt.Errorf("delete partition: %w", err))
	}
	return nil
}

// A move takes a folder elsewhere.
type move struct{ from, to string }

// move moves folders into another one, from the reserve if it must, and returns
// how many it moved. All new names are durable before an old one is gone, so that
// a power cut may leave both, never none.
func (d *Dir) move(moves ...move) (n int, err error) {
	var parents []string
	full := d.withReserve(func() error {
		for ; n < len(moves); n++ {
			if err := d.fs.Rename(moves[n].from, moves[n].to); err != nil {
				return err
			}
			if parent := path.Dir(moves[n].from); !slices.Contains(parents, parent) {
				parents = append(parents, parent)
			}
		}
		return nil
	})
	for _, dir := range append([]string{path.Dir(moves[0].to)}, parents...) {
		if err := syncDir(d.fs, dir); err != nil {
			return n, err
		}
	}
	if full != nil {
		return n, full
	}
	for _, parent := range parents {
		es, err := d.fs.ReadDir(parent)
		if noDescriptors(err) {
			break
		}
		if err == nil && len(es) == 0 && parent != d.path {
			err = d.fs.Remove(parent) // the topic's last; a start removes it else
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (d *Dir) forget(id wire.PartitionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setPath(id, "")
	delete(d.open, id)
	delete(d.ends, id)
	if _, known := d.points[id]; known {
		delete(d.points, id)
		d.forgotten = append(d.forgotten, id)
	}
}

// Holds says whether a folder of a topic lies here, in use, found unfit for it,
// or set aside by Delete and not purged yet, or whether the journal has its bytes.
func (d *Dir) Holds(topic wire.TopicID) (bool, error) {
	if d.uses(topic) || d.Journal().holdsReleased(func(id wire.PartitionID) bool { return id.Topic == topic }) {
		return true, nil
	}
	for _, p := range d.unfit {
		if p.ID.Topic != topic {
			continue
		}
		if _, err := d.fs.Stat(p.Path); !notExist(err) {
			return true, err
		}
	}
	es, err := d.fs.ReadDir(d.in(deletedName))
	for _, e := range es {
		if strings.HasPrefix(e.Name, fmt.Sprintf("%d-", topic)) {
			return true, nil
		}
	}
	return false, err
}

func (d *Dir) uses(topic wire.TopicID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.topics[topic] > 0
}

// Orphan moves a folder found by OpenDir into orphans/, durably: one that no
// metadata names, or whose manifest names another id than metadata does.
// Nothing is ever deleted there.
func (d *Dir) Orphan(dir string) error {
	if err := d.usable(); err != nil {
		return err
	}
	name := strings.ReplaceAll(strings.TrimPrefix(dir, d.in(topicsName)+"/"), "/", ".")
	m, err := readManifest(d.fs, dir)
	if err == nil {
		name = fmt.Sprintf("%s.%v", m.Topic, m.ID)
	} else {
		m.ID = d.partitionIn(dir) // the start may have read it
	}
	to, err := d.unused(path.Join(d.in(orphansName), name))
	d.mu.Lock()
	here := d.paths[m.ID] == dir
	d.mu.Unlock()
	if err == nil && here {
		err = d.Journal().leave(m.ID)
	}
	if err == nil {
		_, err = d.move(move{dir, to})
	}
	if err != nil {
		return d.settle(fmt.Errorf("move %s to orphans: %w", dir, err))
	}
	d.say("%s is an orphan: moved to %s", dir, to)
	if here {
		d.forget(m.ID)
	}
	return nil
}

// partitionIn returns the partition that is known to lie in a folder, or the zero id.
func (d *Dir) partitionIn(folder string) wire.PartitionID {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, known := range d.paths {
		if known == folder {
			return id
		}
	}
	return wire.PartitionID{}
}

// unused returns name, or name with the first number that makes it new.
func (d *Dir) unused(name string) (string, error) {
	for n := 0; ; n++ {
		try := name
		if n > 0 {
			try = fmt.Sprintf("%s.%d", name, n)
		}
		if _, err := d.fs.Stat(try); err != nil {
			if notExist(err) {
				return try, nil
			}
			return "", err
		}
	}
}

// Purge unlinks what Delete set aside and lets the reserve grow back. It returns
// how many partitions it unlinked. Files that readers have open live on until
// they are closed.
func (d *Dir) Purge() (n int, err error) { return d.PurgeUntil(nil) }

// PurgeDue reports whether Delete or PurgeUntil has left work since the last purge began.
func (d *Dir) PurgeDue() bool { return d.purgeDue.Load() }

// PurgeUntil is Purge for the background. It asks stop after each partition, and leaves
// all of them to a later call while a Delete is in progress. With a nil stop it is Purge.
func (d *Dir) PurgeUntil(stop func() bool) (n int, err error) {
	d.purgeDue.Store(false)
	if err := d.usable(); err != nil {
		return 0, err
	}
	es, err := d.fs.ReadDir(d.in(deletedName))
	if err != nil {
		return 0, err
	}
	if stop != nil && d.deleting.Load() > 0 { // some of these names may not be durable yet
		d.purgeDue.Store(true)
		return 0, nil
	}
	if err := d.saveStalePoints(); err != nil && !Shortage(err) { // see forgetSetAside
		return 0, err
	}
	for _, e := range es {
		if err := d.fs.RemoveAll(path.Join(d.in(deletedName), e.Name)); err != nil {
			return n, err
		}
		n++
		if n < len(es) && stop != nil && stop() {
			d.purgeDue.Store(true)
			break
		}
	}
	if n > 0 {
		if err := syncDir(d.fs, d.in(deletedName)); err != nil {
			return n, d.settle(err)
		}
	}
	if err := d.reserve.fill(); errors.Is(err, ErrSync) {
		return n, d.settle(err)
	}
	return n, nil // any other way the reserve grows back later
}
