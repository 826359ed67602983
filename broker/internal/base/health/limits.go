package health

import (
	"fmt"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
)

// nearPercent is the use of a limit from which health warns.
const nearPercent = 90

// A Limit bounds a count that grows in normal use.
type Limit struct {
	Unit    string // what is counted, in the plural
	Max     int    // 0: unlimited
	Command string // that shows what is counted
}

// Near reports whether a count deserves a warning.
func (l Limit) Near(count int) bool {
	return l.Max > 0 && 100*int64(count) >= nearPercent*int64(l.Max)
}

// Check warns if the count of an owner, such as "the cluster", is near the limit.
func (l Limit) Check(r *Report, owner string, count int) {
	if l.Near(count) {
		r.Warning("near_limit", fmt.Sprintf("%s has %d of at most %d %s", owner, count, l.Max, l.Unit), l.Command)
	}
}

// CheckTable is Check for the items of a metadata table.
func (l Limit) CheckTable(r *Report, image *coord.Image, table string) {
	l.Check(r, "the cluster", image.TableLen(table))
}

// A Usage holds the arguments of a later Check.
type Usage struct {
	Limit Limit
	Owner string
	Count int
}

// ShardUsage carries counts from a coordinator's shards to its probe, which may not read
// their state. The zero value is ready, and it is safe for concurrent use.
type ShardUsage struct{ byMachine syncmap.Map }

// Publish replaces the counts of a shard's state machine.
func (s *ShardUsage) Publish(machine any, all ...Usage) { s.byMachine.Store(machine, all) }

// Delete drops the counts of a state machine that closes.
func (s *ShardUsage) Delete(machine any) { s.byMachine.Delete(machine) }

// Check checks the published counts.
func (s *ShardUsage) Check(r *Report) {
	for _, all := range s.byMachine.Range {
		for _, u := range all.([]Usage) {
			u.Limit.Check(r, u.Owner, u.Count)
		}
	}
}
