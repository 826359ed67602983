package storage

import (
	"fmt"
	"path"
	"strings"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A dirScan finds the partitions of a data directory while it is being opened.
type dirScan struct {
	fs   vfs.FS
	root string

	found   []FoundPartition            // sorted by path
	paths   map[wire.PartitionID]string // folders of those that can be opened
	partial []string                    // folders left by an interrupted Create
}

// run scans the directory, and removes the folders of topics without partitions.
func (s *dirScan) run() error {
	if err := s.scanTopics(s.root + "/" + internalName); err != nil && !notExist(err) {
		return err
	}
	if err := s.examine("", s.root+"/"+metadataName); err != nil && !notExist(err) {
		return err
	}
	return s.scanTopics(s.root + "/" + topicsName)
}

func (s *dirScan) scanTopics(root string) error {
	topics, err := s.fs.ReadDir(root)
	if err != nil {
		return err
	}
	for _, t := range topics {
		if !t.Dir {
			continue
		}
		dir := path.Join(root, t.Name)
		es, err := s.fs.ReadDir(dir)
		if err != nil {
			return err
		}
		if len(es) == 0 {
			if err := s.fs.Remove(dir); err != nil {
				return err
			}
		}
		for _, e := range es {
			if !e.Dir {
				continue
			}
			if err := s.examine(t.Name, path.Join(dir, e.Name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// examine classifies one folder that may be a partition.
func (s *dirScan) examine(topic, dir string) error {
	es, err := s.fs.ReadDir(dir)
	if err != nil {
		return err
	}
	if err := removeTemps(s.fs, dir, es); err != nil {
		return err
	}
	m, err := readManifest(s.fs, dir)
	switch {
	case err == nil:
		topic = m.Topic
		err = s.misplaced(m, dir)
	case notExist(err) && !holdsBytes(es):
		s.partial = append(s.partial, dir)
		return nil
	}
	s.found = append(s.found, FoundPartition{Topic: topic, ID: m.ID, Path: dir, Err: err})
	if err == nil {
		s.paths[m.ID] = dir
	}
	return nil
}

// misplaced returns an error if the manifest does not belong in dir.
func (s *dirScan) misplaced(m statefile.Manifest, dir string) error {
	if there, twice := s.paths[m.ID]; twice {
		return fmt.Errorf("%s: partition %v also exists in %s", dir, m.ID, there)
	}
	if want := partitionPath(s.root, m.Topic, m.ID); want != dir {
		return fmt.Errorf("%s: the manifest is that of topic %q, partition %v", dir, m.Topic, m.ID)
	}
	return nil
}

// holdsBytes reports whether a folder's entries include a non-empty segment.
func holdsBytes(es []vfs.Entry) bool {
	for _, e := range es {
		if strings.HasSuffix(e.Name, logSuffix) && e.Size > 0 {
			return true
		}
	}
	return false
}

// partitionPath returns the folder of a partition in the data directory dir.
func partitionPath(dir, topic string, id wire.PartitionID) string {
	if id.Topic == wire.MetadataTopic {
		return dir + "/" + metadataName
	}
	root := topicsName
	if statefile.IsInternal(topic, id.Topic) {
		root = internalName
	}
	return fmt.Sprintf("%s/%s/%s/partition-%04d", dir, root, topic, id.Partition)
}

// tidyDir creates the folders of a data directory and removes temporaries. It fsyncs
// the folders: a crash during a rename may have left the new name only in memory, and
// the scan that follows removes the old name's parent.
func tidyDir(fsys vfs.FS, dir string) error {
	for _, name := range []string{topicsName, quarantineName, orphansName, deletedName} {
		if err := fsys.Mkdir(dir + "/" + name); err != nil {
			return err
		}
	}
	for _, name := range []string{"", topicsName, quarantineName, orphansName, deletedName} {
		if err := syncDir(fsys, path.Join(dir, name)); err != nil {
			return err
		}
	}
	es, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	return removeTemps(fsys, dir, es)
}
