package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testenv"
)

const churnRetention = time.Minute

// filling has the reason for each field or type that levels off later than this test ends.
var filling = map[string]string{
	"raft.raftLog.entries":     "until a snapshot",
	"index.Index.pending":      "a page for each log",
	"producer.TxnView.aborted": "they are dropped in chunks",
	"group.lagCache.newer":     "two generations of five minutes",
	"group.lagCache.older":     "likewise",
}

const requestIndex = "cow.chunk[string,*github.com/teralog/teralog/coord.request]"

// rings has the capacity of each field that keeps its newest entries, and the type that has one such field.
var rings = map[string]struct {
	capacity int
	owner    string
}{
	"coord.Image.requests":   {coord.MaxRequests, "*coord.Coord"},
	"*coord.request":         {coord.MaxRequests, "*coord.Coord"},
	requestIndex + ".keys":   {coord.MaxRequests, "*coord.Coord"},
	requestIndex + ".values": {coord.MaxRequests, "*coord.Coord"},
	"index.Recent.newer":     {256, "*storage.Log"},
	"index.Recent.older":     {256, "*storage.Log"},
	"group.group.history":    {120, "*group.group"},
}

// pooled matches the free buffers and the counters per core, which follow the peaks of the load.
var pooled = regexp.MustCompile(`^\*?(bytebufferpool\.|mem\.(Buf|freeList|shard))`)

// churn uses a new token, connections, topic, producers, transaction and group, and abandons them.
func (r signOnRig) churn(ctx context.Context, n int) {
	must := func(err error) {
		r.t.Helper()
		if err != nil {
			r.t.Fatal(err)
		}
	}
	name := fmt.Sprint("churn-", n)
	c := r.clientOf(fixedToken(r.idp.Token(name, testidp.Claims{"roles": []string{"team"}}, nil)))
	defer c.Close()
	r.createTopic(r.admin, name, nodetest.Settings("tier=on", "index.keys=on", "audit=on", "backlog.groups="+name, "quota.bytes=1MiB")...)
	p, err := c.NewProducer(client.ProducerOptions{})
	must(err)
	tx, err := r.admin.NewTxnProducer(ctx, fmt.Sprint("txn-", n%3), client.TxnOptions{}) // an id is kept for a week
	must(err)
	g, err := r.admin.NewGroupConsumer(client.GroupOptions{Group: name, Topics: []string{name, "orders"}})
	must(err)
	for _, topic := range []string{name, "orders"} {
		record := client.Record{Topic: topic, Key: []byte("k")}
		_, err := p.Produce(ctx, record)
		must(err)
		must(tx.Transact(ctx, func() error { return tx.ProduceAsync(ctx, record, nil) }))
	}
	must(tx.Begin())
	_, err = tx.Produce(ctx, client.Record{Topic: "orders", Key: []byte("k")})
	must(errors.Join(err, tx.Abort(ctx)))
	_, err = g.Poll(ctx)
	must(errors.Join(err, g.Commit(ctx), g.Close(), tx.Close(), p.Close()))
	r.purgeTopic(name)
}

// lowest lowers floor, which may be nil, to a census. Work in progress raises some censuses, but a leak raises all.
func lowest(floor, counts map[string]int) map[string]int {
	if floor == nil {
		return counts
	}
	for what, n := range floor {
		floor[what] = min(n, counts[what])
	}
	return floor
}

func TestStateLevelsOff(t *testing.T) {
	testenv.Long(t)
	const perPeriod = 8
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		r.want(nil, r.alter("orders", "producer.retention=1m", "retention.age=1m", "segment.age=1m"))
		var counts [2][3]map[string]int // after five periods, and the lowest from ten on
		for n := 1; n <= 10*perPeriod+3; n++ {
			next := time.Now().Add(churnRetention / perPeriod)
			r.churn(ctx, n)
			time.Sleep(time.Until(next))
			if half := n / (10 * perPeriod); half == 1 || n == 5*perPeriod {
				synctest.Wait()
				for i, floor := range counts[half] {
					counts[half][i] = lowest(floor, takeCensus(r.Broker(i+1)))
				}
			}
		}
		for i, late := range counts[1] {
			for _, what := range slices.Sorted(maps.Keys(late)) {
				if ring := rings[what]; late[what] <= ring.capacity*late[ring.owner] {
					continue
				}
				// A leak on leaders alone would add a third of five periods' churn.
				if early := counts[0][i][what]; late[what]-early > max(perPeriod, early/4) && filling[what] == "" && !pooled.MatchString(what) {
					r.t.Errorf("node %d: %s has grown from %d to %d", i+1, what, early, late[what])
				}
			}
		}
	}, withEmptyStore(), func(c *broker.Config, _ *broker.Env) {
		c.GroupRetention, c.PurgeWithin = churnRetention, churnRetention
	})
}
