package txn

import (
	"fmt"
	"iter"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/repl"
)

const (
	endPatience = 15 * time.Second // for the markers of a transaction that has timed out
	longOpen    = 5 * time.Minute
)

// Health reports the shards that are not served, and the transactions that have
// outlived their time-out or cannot be flushed.
func (c *Coordinator) Health(r *health.Report) {
	c.shards.Health(r)
	c.usage.Check(r)
	c.mu.Lock()
	defer c.mu.Unlock()
	for e, a := range c.active {
		if r.Now.Mono-a.began > a.timeout+endPatience {
			r.Problem("transaction_stuck", fmt.Sprintf("transaction %q is past its time-out of %v, but has not ended in all its partitions", e.name, a.timeout),
				"teralog txn describe "+health.Quote(e.name))
		} else if a.preparing != notPreparing && r.Now.Mono-a.preparing > endPatience {
			r.Problem("transaction_stuck", fmt.Sprintf("the commit of transaction %q has waited for over %v for a partition to flush its records", e.name, endPatience),
				"teralog txn describe "+health.Quote(e.name))
		}
	}
}

// PartitionHealth reports the old open transactions of partitions led here. They
// show also if their coordinator is down or has forgotten them.
func (c *Coordinator) PartitionHealth(r *health.Report, led iter.Seq[*repl.Partition]) {
	const command = "teralog txn ls --hanging"
	for p := range led {
		for _, t := range p.View().Log.OpenTxns() {
			cause := func(age time.Duration) string {
				return fmt.Sprintf("a transaction has held read_committed consumers of %s/%d at offset %d for over %v", p.Topic(), p.ID().Partition, t.First, age)
			}
			switch age := time.Duration(r.Now.Wall-t.Since) * time.Millisecond; {
			case age > c.config.MaxTimeout+endPatience:
				r.Problem("transaction_stuck", cause(c.config.MaxTimeout), command)
			case age > longOpen:
				r.Warning("transaction_long", cause(longOpen), command)
			}
		}
	}
}

var idLimit = health.Limit{Unit: "transactional ids", Max: MaxIDsPerShard, Command: "teralog txn ls"}

func (m *machine) publishUsage() {
	owner := fmt.Sprint("transaction shard ", m.shard.Partition())
	m.c.usage.Publish(m, health.Usage{Limit: idLimit, Owner: owner, Count: len(m.byName)})
}
