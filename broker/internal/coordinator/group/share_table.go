package group

import (
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// The table of a share state is large and rarely changes; see state.Split. A leader leaves it out of a
// save if it is stored already, and the log has it as a record of its own, before the offsets that use it.

// splitTable moves the table out of o's metadata.
func (g *group) splitTable(o offset) offset {
	if head, table := state.Split(o.metadata); table != "" && state.TableOf(head) != "" {
		o.metadata, o.table = head, table
	}
	return o
}

// tableRecords returns the record that replaces the stored table of a partition, unless that is the same.
func (g *group) tableRecords(id wire.PartitionID, table string) []shard.Record {
	if g.offsets[id].table == table {
		return nil
	}
	r := shard.Record{Key: g.offsetKey(tableRecord, id)}
	if table != "" {
		r.Value = wire.AppendString(nil, table)
	}
	return []shard.Record{r}
}

// lacksTable reports whether a new state has left out a table that is not the stored one.
func (g *shareGroup) lacksTable(st peer.ShareState) bool {
	wanted, old := state.TableOf(st.Metadata), g.offsets[st.ID]
	head, _ := state.Split(old.metadata)
	return wanted != "" && wanted != state.TableOf(head) && old.order.Before(shareOrder(st))
}

// newOffset returns the stored form of a state that has passed checkWriter.
func (g *shareGroup) newOffset(st peer.ShareState) offset {
	o := g.shard.newOffset(wire.GroupOffset{ID: st.ID, Offset: st.Offset, Epoch: wire.NoEpoch, Metadata: st.Metadata}, shareOrder(st))
	if state.TableOf(st.Metadata) != "" {
		old := g.offsets[st.ID]
		_, inline := state.Split(old.metadata) // as stored during the raise to feature level 5
		o.metadata, o.table = o.metadata+inline, old.table
	}
	return o
}
