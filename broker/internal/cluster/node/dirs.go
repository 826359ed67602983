package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Dirs is a node's data directories. After startup the list only grows; one
// that fails later stays in the list. It is safe for concurrent use from then on.
type Dirs struct {
	config *Config
	env    *Env

	open     []*storage.Dir // in the configured order, so the metadata's comes first
	unusable []unusableDir
	absent   []wire.UUID // used before and not open now, but they may return

	reports atomic.Pointer[[]peer.DirReport] // the last measurement of space

	grown  atomic.Pointer[[]*storage.Dir] // open and the added ones; nil without any
	adding sync.Mutex                     // held by AddDir, also while it waits for a disk
	mu     sync.Mutex                     // orders additions and shutdown
	sealed bool
}

// An unusableDir could not be opened because of a disk fault. The node starts without it.
type unusableDir struct {
	path string
	err  error
}

// A DirStatus describes one configured directory.
type DirStatus struct {
	Path string
	Open *storage.Dir // nil if it could not be opened
	Err  error        // why it is offline
}

var (
	errNotOpened = errors.New("it could not be opened at the start")
	errNoneLeft  = errors.New("no data directory is left in service")
)

// Open returns the directories that were opened. The caller must not change the slice.
func (ds *Dirs) Open() []*storage.Dir {
	if all := ds.grown.Load(); all != nil {
		return *all
	}
	return ds.open
}

// Paths returns the configured directories, and then the added ones.
func (ds *Dirs) Paths() []string {
	paths := slices.Clip(ds.config.Dirs)
	for _, d := range ds.Open()[len(ds.open):] {
		paths = append(paths, d.Path())
	}
	return paths
}

// Metadata returns the directory that holds the metadata log.
func (ds *Dirs) Metadata() *storage.Dir { return ds.Open()[0] }

// ByID returns an open directory, or nil.
func (ds *Dirs) ByID(id wire.UUID) *storage.Dir {
	for _, d := range ds.Open() {
		if d.ID() == id {
			return d
		}
	}
	return nil
}

// Status describes every configured directory.
func (ds *Dirs) Status() (all []DirStatus) {
	for _, path := range ds.Paths() {
		s := DirStatus{Path: path, Err: errNotOpened}
		if i := slices.IndexFunc(ds.Open(), func(d *storage.Dir) bool { return d.Path() == path }); i >= 0 {
			s.Open, s.Err = ds.Open()[i], ds.Open()[i].Failed()
		}
		all = append(all, s)
	}
	return all
}

// Clean reports whether every directory was last closed by a clean shutdown.
func (ds *Dirs) Clean() bool {
	return !slices.ContainsFunc(ds.Open(), func(d *storage.Dir) bool { return !d.Start().Clean })
}

// forReplicas returns the directories that may hold replicas.
func (ds *Dirs) forReplicas() []*storage.Dir {
	if ds.config.MetadataOnly {
		return ds.Open()[1:]
	}
	return ds.Open()
}

// noneLeft reports whether every directory for replicas has failed.
func (ds *Dirs) noneLeft() bool {
	return !slices.ContainsFunc(ds.forReplicas(), func(d *storage.Dir) bool { return d.Failed() == nil })
}

// MetadataFailure returns a fatal error if the metadata's directory has failed.
func (ds *Dirs) MetadataFailure() error {
	if err := ds.Metadata().Failed(); err != nil {
		return metadataLost(err)
	}
	return nil
}

// metadataLost makes the failure of the metadata's directory a fatal error.
func metadataLost(err error) error {
	return exitcode.With(exitcode.IO, fmt.Errorf("the data directory with the metadata failed: %w", err))
}

// takeOffline fails a directory so that the others can continue. It returns false for
// the metadata's directory, and for an error that is no disk fault.
func (ds *Dirs) takeOffline(d *storage.Dir, err error) bool {
	if d == ds.Open()[0] || !isDiskFault(err) {
		return false
	}
	d.Fail(err)
	ds.env.Events.Record(events.DirectoryOffline, slog.String("dir", d.Path()), slog.Any("err", err))
	return true
}

// errUnclean is Linux's EUCLEAN, a corrupt file system. macOS has no such name.
const errUnclean = syscall.Errno(117)

// isDiskFault reports whether err comes from a failing or full disk.
func isDiskFault(err error) bool {
	for _, e := range []error{storage.ErrSync, syscall.EIO, syscall.EROFS, syscall.ENOSPC, syscall.EDQUOT,
		syscall.ENXIO, syscall.ENODEV, syscall.ESTALE, errUnclean, syscall.EBADMSG, syscall.ENODATA} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// measure records the space of the directories that take new replicas.
func (ds *Dirs) measure() {
	var all []peer.DirReport
	for _, d := range ds.forReplicas() {
		if d.Failed() != nil {
			continue
		}
		if total, free, err := d.FS().Space(d.Path()); err == nil {
			all = append(all, peer.DirReport{ID: d.ID(), Total: total, Free: free})
		}
	}
	ds.reports.Store(&all)
}

// DataStatus is Status without a directory that holds only the metadata.
func (ds *Dirs) DataStatus() []DirStatus {
	if ds.config.MetadataOnly {
		return ds.Status()[1:]
	}
	return ds.Status()
}

// Space returns the bytes of a directory's disk as Spaces measures them, or -1.
func (ds *Dirs) Space(id wire.UUID) (total, free int64) {
	for _, d := range ds.measured() {
		if d.ID == id {
			return d.Total, d.Free
		}
	}
	return -1, -1
}

func (ds *Dirs) measured() []peer.DirReport {
	if !ds.config.clustered() {
		ds.measure()
	}
	return *ds.reports.Load()
}

// Spaces lists the directories that take new replicas. In a cluster it uses the
// last measurement, so that a hung disk cannot hold up the controller.
func (ds *Dirs) Spaces() (all []coord.DirSpace) {
	for _, d := range ds.measured() {
		all = append(all, coord.DirSpace{ID: d.ID, Free: d.Free, Total: d.Total})
	}
	return all
}

// registration lists the directories for the controller.
func (ds *Dirs) registration() (all []coord.BrokerDir) {
	for _, d := range ds.Open() {
		all = append(all, coord.BrokerDir{ID: d.ID(), Path: d.Path(), Start: d.Start().Number, MetadataOnly: !slices.Contains(ds.forReplicas(), d)})
	}
	for _, id := range ds.absent {
		all = append(all, coord.BrokerDir{ID: id, Failed: true})
	}
	return all
}

// close writes the clean marker of each directory in ends, and abandons the others.
func (ds *Dirs) close(ends map[*storage.Dir][]storage.CleanEnd) error {
	var errs []error
	for _, d := range ds.Open() {
		if list, ok := ends[d]; ok {
			errs = append(errs, d.Close(list))
		} else {
			errs = append(errs, fmt.Errorf("data directory %s: not closed cleanly", d.Path()), d.Abandon())
		}
	}
	return errors.Join(errs...)
}
