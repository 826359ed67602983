package group

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// addOrdersToImage lets groups rest: the check for losses keeps waking those with offsets in an unknown topic.
func (r *rig) addOrdersToImage(settings ...wire.Setting) {
	h := nodetest.New(r.t)
	h.Must(h.Submit(coord.ImportTopic{Step: coord.ImportBegin, ID: ordersID, Name: "orders", Partitions: int32(r.orders.Partitions), Replication: 1, Settings: settings}))
	r.image = h.Node.Image()
}

func TestStoppedGroupsRest(t *testing.T) {
	r := newRig(t, 1)
	r.addOrdersToImage()
	r.c.config.Retention = time.Hour
	queriesInAMinute := func() int {
		r.lagQueries = 0
		r.Advance(time.Minute)
		return r.lagQueries
	}
	for _, name := range []string{"g", "h", "i"} {
		r.commit(wire.GroupMember{Group: name}, at(0, 40)).ok()
	}
	equal(t, "queries for three new groups", queriesInAMinute(), 1)
	equal(t, "queries while nothing changes", queriesInAMinute(), 0)

	d := call(r, func(done func(*wire.GroupDescription, error)) { r.c.Describe("g", done) }).ok()
	equal(t, "samples in two minutes", len(d.History), 24)
	equal(t, "the last one", d.History[23].Lag, wire.Lag{Records: 60, Millis: 115_000})
	var out strings.Builder
	w := metrics.NewWriter(&out)
	r.c.WriteMetrics(w)
	w.Flush()
	equal(t, "an aged metric", strings.Contains(out.String(), `teralog_group_lag_seconds{group="g",topic="orders"} 11`), true)

	r.changed = []wire.TopicID{ordersID + 1}
	equal(t, "queries after a change of another topic", queriesInAMinute(), 0)
	r.changed = []wire.TopicID{ordersID}
	equal(t, "queries after a change of theirs", queriesInAMinute(), 1)
	r.commit(nobody, at(0, 50)).ok()
	equal(t, "queries after a commit", queriesInAMinute(), 1)

	r.Advance(54 * time.Minute)
	equal(t, "groups expired early", len(r.expired), 0)
	r.Advance(4 * time.Minute)
	equal(t, "groups expired while they rest", len(r.expired), 2)
}

// The first sample of a tiered partition is an estimate.
func TestStoppedGroupOfATieredTopicIsSampledTwice(t *testing.T) {
	r := newRig(t, 1)
	r.addOrdersToImage(wire.Setting{Key: "tier", Value: "on"})
	r.commit(nobody, at(0, 40)).ok()
	r.lagQueries = 0
	r.Advance(time.Minute)
	equal(t, "queries", r.lagQueries, restAfter)
}

func TestManyStoppedGroupsTakeTurns(t *testing.T) {
	const perRound = stoppedOffsets / sampleOffsets
	r := newRig(t, sampleOffsets)
	var offsets []wire.GroupOffset
	for n := range int32(sampleOffsets) {
		offsets = append(offsets, at(n, 40)...)
	}
	for n := range 3 * perRound {
		r.commit(wire.GroupMember{Group: fmt.Sprint("g", n)}, offsets).ok()
	}
	for range 3 {
		r.changed, r.lagQueries = []wire.TopicID{ordersID}, 0
		r.Advance(sampleInterval)
		equal(t, "queries in a round", r.lagQueries, perRound)
	}
	for n := range 3 * perRound {
		d := call(r, func(done func(*wire.GroupDescription, error)) { r.c.Describe(fmt.Sprint("g", n), done) }).ok()
		equal(t, "samples of each group", len(d.History), 1)
	}
}

// workInAMinute lets a group come to rest, and then counts its lag queries and topic look-ups.
func (r *rig) workInAMinute(heartbeat func()) int {
	for second := range 80 {
		if second == 20 {
			r.lagQueries, r.lookups = 0, 0
		}
		heartbeat()
		r.Advance(time.Second)
	}
	return r.lagQueries + r.lookups
}

func TestGroupsWithIdleMembersRest(t *testing.T) {
	r := newRig(t, 2)
	r.addOrdersToImage()
	r.c.config.Retention = time.Hour
	orders := r.orders
	r.orders = Topic{}
	c := r.join("a")
	equal(t, "work while the topic is missing", r.workInAMinute(func() {}), 0)
	r.orders = orders
	r.Advance(topicCheckInterval + 2*assignQuietPeriod)
	equal(t, "partitions of the new topic", len(c.owned), 2)

	repeat := func() { r.commit(c.GroupMember, append(at(0, 100), at(1, 40)...)).ok() }
	equal(t, "work while commits repeat", r.workInAMinute(repeat), 0)
	r.Advance(firstStall)
	equal(t, "the lagging partition", r.describe().ok().Partitions[1].CatchUp.State, wire.CatchUpStalled)
	r.c.runtime.Do("g", func(s *machine) {
		drained := s.groups["g"].forecast.progress[at(0, 0)[0].ID]
		equal(t, "a new record in the other one looks stalled", drained.stalled(s.Now().Mono), false)
	}, func(err error) { t.Error(err) })

	r.c.CountRetries(c.GroupMember, 3)
	r.Advance(sampleInterval)
	equal(t, "published retries", r.c.stats.sampled()[0].retried, 3)
	equal(t, "work after that", r.workInAMinute(func() {}), 0)
	c.paused = true
	r.Advance(testSession + sampleInterval)
	equal(t, "published members", r.c.stats.sampled()[0].MemberCount, 0)
	r.Advance(2 * time.Hour)
	equal(t, "expired groups", len(r.expired), 1)
}

func TestIdleKafkaGroupsRest(t *testing.T) {
	r := newRig(t, 2)
	joining := r.newClassic("range")
	r.Advance(time.Second)
	r.syncClassic(joining.ok()).ok()
	equal(t, "work for a classic group", r.workInAMinute(func() { r.heartbeat(sender(joining.ok())).ok() }), 0)

	r = newRig(t, 2)
	h := r.joinHeartbeater("a", "")
	h.gets(2, 0, 1)
	equal(t, "work for a consumer group", r.workInAMinute(func() { h.owning(0, 1).gets(2, 0, 1) }), 0)
	r.orders.Partitions++
	r.Advance(topicCheckInterval + 2*assignQuietPeriod)
	h.gets(3, 0, 1, 2)
}
