package clustersim

import (
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/wire"
)

// uncopiedAudits lists the files of audit events whose only full copy was on a broker that has lost data.
// Until such a file is committed, the loss of its own broker's disk is more than the trail promises to survive.
type uncopiedAudits []auditFile

type auditFile struct {
	node wire.NodeID
	name string
}

// noteLoss precedes a loss of data on holder.
func (u *uncopiedAudits) noteLoss(holder *node) {
	files, _ := holder.fs.ReadDir(dataDir)
	for _, f := range files {
		name, digits, _ := strings.Cut(f.Name, ".node")
		origin, err := strconv.Atoi(digits)
		hasCopy := func(other *node) bool {
			copied, err := other.fs.Stat(dataDir + "/" + f.Name)
			return other != holder && err == nil && copied.Size >= f.Size
		}
		if err == nil && !slices.ContainsFunc(holder.c.nodes, hasCopy) {
			*u = append(*u, auditFile{wire.NodeID(origin), name})
		}
	}
}

// includes reports whether n still has one of the files.
func (u uncopiedAudits) includes(n *node) bool {
	return slices.ContainsFunc(u, func(f auditFile) bool {
		if f.node != n.id {
			return false
		}
		_, err := n.fs.Stat(dataDir + "/" + f.name)
		return err == nil
	})
}
