package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// ErrIdentity says that a path is not the data directory it is taken for:
// another node's, another cluster's, or none at all. Nothing in it was changed.
var ErrIdentity = errors.New("not this node's data directory")

// The names in a data directory.
const (
	lockName       = "lock"
	identityName   = "identity"
	runningName    = "running"
	cleanName      = "clean"
	failedName     = "failed"
	reserveName    = "reserve"
	pointsName     = "recovery-points"
	topicsName     = "topics"
	internalName   = "internal"
	metadataName   = "metadata"
	quarantineName = "quarantine"
	orphansName    = "orphans"
	deletedName    = "deleted"
	siblingsName   = "siblings"
	scrubName      = "scrub"
)

// Formatted reports whether the directory name has an identity. The error says
// that nobody can tell.
func Formatted(fs vfs.FS, name string) (bool, error) {
	_, err := fs.Stat(path.Join(name, identityName))
	if notExist(err) {
		return false, nil
	}
	return err == nil, err
}

// Owner returns the node that the data directory name belongs to.
func Owner(fs vfs.FS, name string) (wire.NodeID, error) {
	identity, err := readIdentity(fs, name)
	return identity.Node, err
}

// DirID returns the id of the data directory name, without opening it. A copy has the same.
func DirID(fs vfs.FS, name string) (wire.UUID, error) {
	identity, err := readIdentity(fs, name)
	return identity.Directory, err
}

// LevelOf returns the feature level of the data directory name, without opening it.
func LevelOf(fs vfs.FS, name string) (int, error) {
	_, level, err := readStateVersion(statefile.IdentityFile, fs, path.Join(name, identityName))
	return int(level), err
}

func readIdentity(fs vfs.FS, name string) (statefile.Identity, error) {
	b, _, err := readStateVersion(statefile.IdentityFile, fs, path.Join(name, identityName))
	if err != nil {
		return statefile.Identity{Node: wire.NoNode}, err
	}
	return statefile.DecodeIdentity(b)
}

// identify reads whose the directory is, or makes it this node's where it is
// empty and o.Format allows that. It returns whether it did.
func (d *Dir) identify(o DirOptions) (formatted bool, err error) {
	b, level, err := readStateVersion(statefile.IdentityFile, d.fs, d.in(identityName))
	if notExist(err) {
		return true, d.format(o)
	}
	if err == nil {
		d.identity, err = statefile.DecodeIdentity(b)
	}
	if err != nil {
		return false, fmt.Errorf("cannot read the identity of data directory %s: %w", d.path, err)
	}
	d.level.Store(int32(level))
	switch i := d.identity; {
	case i.Node != o.Node:
		return false, fmt.Errorf("%s: %w: it belongs to node %d, this is node %d", d.path, ErrIdentity, i.Node, o.Node)
	case o.Cluster != wire.UUID{} && i.Cluster != o.Cluster:
		return false, fmt.Errorf("%s: %w: it belongs to cluster %v, this node to %v", d.path, ErrIdentity, i.Cluster, o.Cluster)
	}
	return false, nil
}

func (d *Dir) format(o DirOptions) error {
	if err := refuseFormat(d.fs, d.path, o.Format); err != nil {
		return err
	}
	d.identity = statefile.Identity{Node: o.Node, Cluster: o.Cluster, Directory: o.NewID()}
	if d.identity.Cluster == (wire.UUID{}) {
		d.identity.Cluster = o.NewID()
	}
	return d.writeIdentity(max(o.Level, feature.MinLevel))
}

// mkdirSynced makes a directory whose name, and those of the parents it had to
// make, are durable when it returns.
func mkdirSynced(fs vfs.FS, name string) error {
	parent := path.Dir(name)
	if _, err := fs.Stat(parent); notExist(err) {
		if err := mkdirSynced(fs, parent); err != nil {
			return err
		}
	}
	if err := fs.Mkdir(name); err != nil {
		return err
	}
	return syncDir(fs, parent) // also if it was there: its maker may have died before this
}

// prepareDir makes the directory if it may. One that must not be formatted is not
// touched before it has shown an identity.
func prepareDir(fsys vfs.FS, dir string, format bool) error {
	if _, err := fsys.Stat(dir + "/" + identityName); !notExist(err) {
		return err
	}
	if err := refuseFormat(fsys, dir, format); err != nil {
		return err
	}
	err := mkdirSynced(fsys, dir)
	if _, absent := fsys.Stat(dir); absent == nil && errors.Is(err, fs.ErrPermission) {
		return nil // it lies in a folder that others made and this user may not open
	}
	return err
}

// refuseFormat says why the directory, which has no identity, must not be
// given one: it may be the place where a disk is not mounted, or a data
// directory that lost its identity.
func refuseFormat(fsys vfs.FS, dir string, format bool) error {
	es, err := fsys.ReadDir(dir)
	if err != nil && !notExist(err) {
		return err
	}
	ours := []string{topicsName, internalName, metadataName, runningName, cleanName, failedName, pointsName, quarantineName, orphansName, deletedName, siblingsName, scrubName}
	for _, e := range es {
		if slices.Contains(ours, e.Name) {
			return fmt.Errorf("%s: %w: it has no identity file but contains %q", dir, ErrIdentity, e.Name)
		}
	}
	if !format {
		return fmt.Errorf("%s: %w: it is empty; is its disk mounted?", dir, ErrIdentity)
	}
	return nil
}
