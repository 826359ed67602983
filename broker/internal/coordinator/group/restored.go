package group

import (
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

func (s *machine) restoredAt() int64 {
	if s.config.RestoredAt == nil {
		return 0
	}
	return s.config.RestoredAt()
}

// touch notes a use. Only a group that comes from a backup was last used before the restore.
func (g *group) touch() {
	g.lastUsed, g.keep.ending = max(g.shard.Now().Wall, g.shard.restoredAt()), false
}

// adoptRestored removes the members that a group had in the backup's cluster, and starts its
// retention afresh. The group's record comes last, so a successor repeats what is unfinished.
func (g *group) adoptRestored() {
	for _, m := range g.sortedMembers() {
		g.detach(m, wire.CodeUnknownMember)
		g.shard.Append(shard.Record{Key: g.memberKey(m)})
	}
	g.becomeEmpty()
}
