package clustersim

import (
	"errors"
	"slices"
	"strings"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// A stray folder looks like a partition that the metadata does not name. A broker may
// set it aside, but must never delete it.
const (
	strayTopic   = "stray"
	strayContent = "records of an unknown topic"
)

func (inj *injector) plantStray(n *node) bool {
	if n.hasStray {
		return false
	}
	inj.kill(n)
	const topics = dataDir + "/topics"
	const dir = topics + "/" + strayTopic + "/partition-0000"
	n.hasStray = n.fs.Mkdir(dir) == nil && errors.Join(
		storage.ReplaceFile(n.fs, dir+"/00000000000000000000.log", []byte(strayContent)),
		n.fs.SyncDir(topics+"/"+strayTopic), n.fs.SyncDir(topics), n.fs.SyncDir(dataDir),
	) == nil
	return n.hasStray
}

// holdsStray reports whether the stray segment is anywhere below dir.
func holdsStray(fs vfs.FS, dir string) bool {
	entries, _ := fs.ReadDir(dir)
	return slices.ContainsFunc(entries, func(e vfs.Entry) bool {
		name := dir + "/" + e.Name
		if e.Dir {
			return holdsStray(fs, name)
		}
		f, err := fs.Open(name, vfs.Read)
		if err != nil {
			return false
		}
		defer f.Close()
		b := make([]byte, len(strayContent))
		f.ReadAt(b, 0)
		return strings.HasSuffix(name, ".log") && string(b) == strayContent
	})
}
