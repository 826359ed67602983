package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// Others' records that are due earlier take no room, whether or not the user may know of their topics.
func TestOthersDelaysDisplaceNone(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		var delayed []client.DelayedRecord
		for _, topic := range []string{"secret", "described", "orders"} {
			if topic != "orders" {
				must(s.admin.CreateTopic(ctx, client.TopicSpec{Name: topic, Partitions: 16})) // in every shard
			}
			for i := range map[string]int{"secret": 2000, "described": 2000, "orders": 150}[topic] {
				delayed = append(delayed, client.DelayedRecord{Topic: topic, Key: fmt.Append(nil, i), After: time.Hour + time.Duration(len(delayed))*time.Second})
			}
		}
		must(must(s.admin.NewProducer(client.ProducerOptions{})).ScheduleAll(ctx, delayed))
		s.want(nil, s.admin.CreateACLs(ctx,
			wire.ACL{Principal: "alice", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead},
			wire.ACL{Principal: "alice", Type: wire.ResourceTopic, Name: "described", Op: wire.OpDescribe}))

		first := getAs[console.DelayPage](s.web(1, "alice"), "delays")
		second := getAs[console.DelayPage](s.web(1, "alice"), "delays?after="+first.Next)
		ids := map[string]bool{}
		for _, r := range slices.Concat(first.Records, second.Records) {
			if ids[r.ID] = true; r.Topic != "orders" {
				t.Fatalf("alice sees %+v", r)
			}
		}
		if len(first.Records) != 100 || len(ids) != 150 || second.Next != "" || len(first.Topics) != 2 {
			t.Errorf("%d records on the first page, %d in all, %d topics; want 100, 150 and 2", len(first.Records), len(ids), len(first.Topics))
		}
		if listed := must(s.alice.ListDelays(ctx, "", 10)); len(listed.Records) != 10 {
			t.Errorf("the client lists %d records, want 10", len(listed.Records))
		}
	})
}

// turnTo turns one page, and then searches.
func (v *tour) turnTo(second, search, found string) {
	v.t.Helper()
	v.click("Next →")
	v.sees(second)
	v.enter("[type=search]", search)
	v.sees(found)
}

func TestConsolePagesTheClustersLists(t *testing.T) {
	testenv.Long(t)
	v, ctx := startTour(t), t.Context()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "Wide", Partitions: 130, Placement: slices.Repeat([][]wire.NodeID{{1, 2, 3}}, 130)}))
	v.nodes[2].stop()
	v.visit("cluster", "Under-replicated partitions .*Wide/0 ")
	v.enter("[type=search]", "wIDE/")
	v.sees("^(?!.*Wide/100 ).*Wide/99 .*Followers .*1 to 100 of 260")
	v.look("cluster-long")
	v.click("Next →")
	v.sees("Under-replicated partitions .*Wide/129 .*Followers .*101 to 200 of 260")
	v.turnTo("^(?!.*Under-replicated partitions).*Followers .*201 to 260 of 260", "wide/129", "^(?!.*Wide/128).*(Wide/129 .*){3}")
}

func TestConsolePagesClientsAndEvents(t *testing.T) {
	testenv.Long(t)
	v, ctx := &tour{tab: openTab(t, 1280, 900)}, t.Context()
	n := newConsoleNode(t)
	for i := range 520 {
		c, err := client.New(client.Options{Servers: []string{n.listen}, Name: fmt.Sprintf("App-%03d", i)})
		v.ok(c, err)
		defer c.Close()
		v.ok(c.DescribeTopics(ctx))
		if i < 150 {
			v.ok(c.CreateTopic(ctx, client.TopicSpec{Name: fmt.Sprintf("Shop-%03d", i)}))
		}
	}
	v.logIn("anyone", n)
	v.visit("clients", "^(?!.*App-519).*App-000 .*1 to 500 of 52")
	v.turnTo("^(?!.*App-000).*App-519 .*501 to 52", " app-007", "^(?!.*App-519).*App-007 ")

	v.visit("overview", "Shop-149")
	v.follow("see all", "^(?!.*Shop-000).*Shop-149 .*1 to 100 of ")
	v.look("events")
	v.turnTo("^(?!.*Shop-149).*101 to ", "shop-000", "^(?!.*Shop-001).*topic_created .*Shop-000")
}

func TestConsolePagesBlockedKeys(t *testing.T) {
	testenv.Long(t)
	v, ctx := openDesk(t), t.Context()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "jobs"}))
	v.ok(nil, v.admin.Operator().AlterGroup(ctx, "ship", client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "strict"}}}))
	v.fill("jobs", 330, func(i int) client.Record { return client.Record{Key: fmt.Append(nil, "o-", i)} })
	v.reject("ship", "jobs", func(<-chan client.Delivery) { v.api().awaitText("/api/group?group=ship", `"waiting_keys":330`) })
	v.ok(v.admin.Redrive(ctx, "ship", client.RedriveOptions{Discard: true, Filter: func(l *client.DeadLetter) bool { return l.Offset == 7 }})) // which rewrites the others
	v.api().awaitText("/api/group?group=ship", `"waiting_keys":329,"dead`)

	v.visit("groups/ship", "block 329 keys")
	var keys []string
	for _, rows := range []string{"1 to 100", "101 to 200", "201 to 300", "301 to 329"} {
		if len(keys) > 0 {
			v.click("Next →")
		}
		v.sees(rows + " of 329")
		const column = `[...front().querySelectorAll("section:first-of-type tbody td:first-child")].map((c) => c.textContent)`
		v.await(fmt.Sprintf(`(names = %s).length && names.every((key) => key.startsWith("o-") && !%q.split(" ").includes(key))`, column, strings.Join(keys, " ")))
		keys = append(keys, strings.Fields(v.text(column+`.join(" ")`))...)
	}
	if len(keys) != 329 {
		t.Errorf("the pages name %d keys: %v", len(keys), keys)
	}
	v.look("queue-blocked-many")
	v.enter("[name=filter]", "o-321")
	v.click("Show")
	v.sees("^(?!.*o-320).*jobs/0@321 o-321 ")
}

func TestConsolePagesATimelineAndACLs(t *testing.T) {
	testenv.Medium(t)
	v, ctx := openDesk(t), t.Context()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "orders"}))
	v.fill("orders", 130, func(i int) client.Record { return client.Record{Key: []byte("k"), Value: fmt.Append(nil, "v", i)} })
	v.visit("timeline?topic=orders&key=k", "^(?!.*v100 ).*complete.*v99 .*1 to 100 of 130")
	v.click("Next →")
	v.sees("^(?!.*v99 ).*v100 .*v129 ")

	var acls []wire.ACL
	for i := range 510 {
		acls = append(acls, wire.ACL{Principal: fmt.Sprintf("User-%03d", i), Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead})
	}
	v.ok(nil, v.admin.CreateACLs(ctx, acls...))
	v.visit("access", "admin .*User-499 .*1 to 500 of 510")
	v.turnTo("^(?!.*(No users|User-499)).*User-509 ", "user-007", "^(?!.*User-509).*User-007 ")
}

// The lists are longer than a page of the console.
func TestEveryGroupAndTransactionIsListed(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		for i := range 510 {
			s.want(nil, s.admin.SetGroupOffsets(ctx, fmt.Sprint("g", i), client.GroupOffset{Topic: "orders"}))
		}
		u.get("topic-groups?topic=orders", 200, `"total":510`, `"incomplete":false`)
		for i := range 210 {
			txn := must(s.admin.NewTxnProducer(ctx, fmt.Sprintf("Pay-%03d", i), client.TxnOptions{Timeout: 10 * time.Minute}))
			s.want(nil, txn.Begin())
			must(txn.Produce(ctx, client.Record{Topic: "orders"}))
		}
		rest := u.get("transactions?skip=200", 200, `"total":210`, `"incomplete":false`)["transactions"]
		if n := strings.Count(string(rest), `"id"`); n != 10 {
			t.Errorf("the second page has %d transactions, want 10", n)
		}
		u.get("transactions?find=pay-209", 200, `"total":1,`)
	})
}
