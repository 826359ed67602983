package group

import (
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// The table of a share state is large and rarely changes; see state.Split. A leader leaves it out of a
// save if it is stored already, and the log has it as a record of its own, before the offsets that use it.

func (sh shares) extended() bool { return sh.g.shard.config.Image().Level() >= feature.StrictQueues }

func (sh shares) maxState() int {
	if sh.extended() {
		return state.MaxExtendedBytes
	}
	return state.MaxBytes
}

// split moves the table out of o's metadata.
func (sh shares) split(o offset) offset {
	if head, table := state.Split(o.metadata); table != "" && state.TableOf(head) != "" && sh.extended() {
		o.metadata, o.table = head, table
	}
	return o
}

// tableRecords returns the record that replaces the stored table of a partition, unless that is the same.
func (sh shares) tableRecords(id wire.PartitionID, table string) []shard.Record {
	if sh.g.offsets[id].table == table {
		return nil
	}
	r := shard.Record{Key: sh.g.offsetKey(tableRecord, id)}
	if table != "" {
		r.Value = wire.AppendString(nil, table)
	}
	return []shard.Record{r}
}

// lacksTable reports whether a new state has left out a table that is not the stored one.
func (sh shares) lacksTable(st brokerapi.ShareState) bool {
	wanted, old := state.TableOf(st.Metadata), sh.g.offsets[st.ID]
	head, _ := state.Split(old.metadata)
	return wanted != "" && wanted != state.TableOf(head) && old.order.Before(shareOrder(st))
}

// newOffset returns the stored form of a state that has passed checkWriter.
func (sh shares) newOffset(st brokerapi.ShareState) offset {
	o := sh.g.shard.newOffset(wire.GroupOffset{ID: st.ID, Offset: st.Offset, Epoch: wire.NoEpoch, Metadata: st.Metadata}, shareOrder(st))
	if state.TableOf(st.Metadata) != "" {
		old := sh.g.offsets[st.ID]
		_, inline := state.Split(old.metadata) // if this broker had not learned of the feature level
		o.metadata, o.table = o.metadata+inline, old.table
	}
	return o
}
