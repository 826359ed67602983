package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// checkReplaces returns an error if c, in the place of the installed configuration, would
// take another node's data directory or leave one with replicas behind.
func (c *Config) checkReplaces(installed *Config, fs vfs.FS) error {
	accounted := slices.Clone(c.LostDirs)
	for _, dir := range c.Dirs() {
		if owner, err := storage.Owner(fs, dir); err == nil && owner != c.Node {
			return fmt.Errorf("the data directory %s belongs to node %d, and this is node %d", dir, owner, c.Node)
		}
		if id, err := storage.DirID(fs, dir); err == nil {
			accounted = append(accounted, id) // also that of a copy at a new path
		}
	}
	for _, dir := range installed.Dirs() {
		id, err := storage.DirID(fs, dir)
		if err != nil || slices.Contains(accounted, id) {
			continue
		}
		if holdsReplicas(dir) || dir == installed.MetadataDir && slices.ContainsFunc(installed.DataDirs, holdsReplicas) {
			return fmt.Errorf("the installed configuration uses %s, which holds data, and this one does not; correct data-dir, or give it up with lost-dirs = %v", dir, id)
		}
	}
	return nil
}

func holdsReplicas(dir string) bool {
	return slices.ContainsFunc([]string{"topics", "internal"}, func(folder string) bool {
		topics, _ := os.ReadDir(filepath.Join(dir, folder)) // the broker could not use it either
		return len(topics) > 0
	})
}
