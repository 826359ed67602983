package integration

import (
	"fmt"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func (s *site) served(api string) int {
	w := httptest.NewRecorder()
	s.Broker(1).HTTPHandler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
	return value(strconv.Atoi(regexp.MustCompile(`teralog_requests_total{api="` + api + `"} (\d+)`).FindStringSubmatch(w.Body.String())[1]))(s)
}

func TestRestingMirrorFollowsChanges(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		for n := range 20 {
			a.create(fmt.Sprint("orders-", n), 1)
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(40 * time.Second)
		fetches, descriptions := a.served("MirrorFetch"), a.served("DescribeTopics")
		time.Sleep(70 * time.Second)
		a.want("descriptions", a.served("DescribeTopics"), descriptions)
		if n := a.served("MirrorFetch") - fetches; n > 141 {
			t.Errorf("%d fetches in 70 s, want two a second", n)
		}
		b.settle("dr")

		// The pauses end before, during and after a merge of the routes.
		for n := range 12 {
			for _, topic := range []int{n, n, n + 1, (n + 16) % 20} {
				name := fmt.Sprint("orders-", topic)
				replica := b.Broker(1).Set().Replica(wire.PartitionID{Topic: b.Broker(1).Image().Topic(name).ID})
				end := replica.View().End
				a.must(a.write(name, "x"))
				time.Sleep(20 * time.Millisecond)
				b.want(fmt.Sprint("end of ", name, " in round ", n), replica.View().End, end+1)
			}
			time.Sleep(10*time.Second + time.Duration(n)*170*time.Millisecond)
		}

		time.Sleep(40 * time.Second)
		a.set("orders", "hold", "on")
		time.Sleep(35 * time.Second)
		b.want("hold", b.Broker(1).Image().Topic("orders").Config.Hold, true)
		a.Kill(1)
		time.Sleep(6 * time.Second)
		for _, p := range b.status("dr").Partitions {
			b.want(fmt.Sprint("error and lag of ", p), p.Error != "" && p.LagMillis >= 6000 && p.LagMillis < 7500, true)
		}
	})
}

func TestRestingMirrorNoticesADenial(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("password", "dr")
		rule := wire.ACL{Principal: "dr", Host: "*", Op: wire.OpAll, Type: wire.ResourceTopic, Name: "orders"}
		a.must(a.CreateACLs(a.ctx, rule))
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		rule.Op, rule.Deny = wire.OpRead, true
		a.must(a.CreateACLs(a.ctx, rule))
		time.Sleep(time.Second)
		b.want("it shows an error", b.status("dr").Partitions[0].Error != "", true)
	})
}

func TestFailbackFindsRetriesWithoutAnOwner(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		retries := wire.RetryTopic("team.billing", "orders")
		a.create(retries, 2)
		a.failBackFrom(b)
		a.want("it is deleted", a.Broker(1).Image().Topic(retries) == nil, true)
	})
}

func TestFailbackFindsRetriesWithLossyNames(t *testing.T) {
	testenv.Medium(t)
	long := "orders-" + strings.Repeat("x", 130)
	for name, c := range map[string]struct{ pattern, group, source string }{
		"unsafe group": {"team b*", "team billing.eu", "orders"},
		"named group":  {"team billing", "team billing", "orders"},
		"long group":   {long + "*", long, "orders"},
		"long source":  {"bill*", "billing", long},
		"both":         {"team ?*", "team " + long, long},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.create(long, 1)
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				b.force("dr")
				retries, letters := wire.RetryTopic(c.group, c.source), wire.DeadLetterTopic(c.group)
				unrelated := []string{wire.RetryTopic("other team", c.source), wire.RetryTopic("team_billing", c.source), wire.RetryTopic(c.group, "local")}
				for _, topic := range append(unrelated, retries, letters) {
					a.create(topic, 1)
				}
				spec := b.spec("back")
				spec.Failback, spec.Groups = true, []string{c.pattern}
				a.fails(a.CreateMirror(a.ctx, spec), retries+" and "+letters)
				a.drop(retries)
				a.drop(letters)
				a.must(a.CreateMirror(a.ctx, spec))
			})
		})
	}
}

func TestRestingMirrorWakes(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 3, func(a, b *site) {
		a.create("orders-keys", 1, wire.Setting{Key: "cleanup.policy", Value: "compact"})
		a.must(a.write("orders", "one"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		afterRest := func(change func()) {
			time.Sleep(50 * time.Second)
			change()
			time.Sleep(15 * time.Second)
		}

		afterRest(func() { a.commit(1) })
		b.want("offset", b.committed(), 1)

		holds := func() []coord.Item { return slices.Collect(a.Broker(1).Image().Items(cut.HoldsTable, "")) }
		afterRest(func() {
			a.must(a.submit(coord.Put{Ops: []coord.Op{{Table: cut.HoldsTable, Key: holds()[0].Key, Delete: true}}}))
		})
		a.want("holds", len(holds()), 1)

		afterRest(func() {
			a.create("orders-new", 1)
			a.must(a.write("orders-new", "new"))
		})
		b.want("the new topic", b.values("orders-new"), a.values("orders-new"))

		afterRest(func() { a.must(a.AddPartitions(a.ctx, "orders", 3, false)) })
		b.want("a fence is missing", b.Broker(1).Image().Topic("orders").NeedsFence(0, 2), false)

		afterRest(func() {
			a.cutOffLeader()
			a.must(a.write("orders", "two"))
		})
		b.want("records", b.values("orders"), a.values("orders"))
	})
}
