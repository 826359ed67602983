package integration

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const orderKey = markup + " 7?&#+%*"

var orderPage = "timeline?topic=shop&key=" + url.QueryEscape(orderKey)

func header(name, value string) []wire.Header {
	return []wire.Header{{Key: []byte(name), Value: []byte(value)}}
}

func order(topic string, partition int32, value string, headers ...wire.Header) client.Record {
	return client.Record{Topic: topic, Partition: partition, Pinned: true, Key: []byte(orderKey), Value: []byte(value), Headers: headers}
}

// writeOrder gives one key every kind of history.
func (v *tour) writeOrder() {
	ctx := v.t.Context()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "shop", Partitions: 2}))
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "later", Settings: []wire.Setting{{Key: "delay.target", Value: "shop"}}}))
	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	v.ok(p.Produce(ctx, order("later", 0, "survey", header("delay", "3h")...)))
	v.ok(p.Produce(ctx, order("shop", 0, "created", header("trace", "t=1")...)))
	v.ok(p.Produce(ctx, order("shop", 1, "paid")))
	var delayed []client.DelayedRecord
	for i := range 3000 {
		delayed = append(delayed, client.DelayedRecord{Topic: "shop", Key: fmt.Append(nil, i), After: time.Hour})
	}
	v.ok(p.ScheduleAll(ctx, append(delayed, client.DelayedRecord{Record: order("shop", 1, "expire"), After: 2 * time.Hour})))
	v.failOrder()

	// A handler would soon delete a retry that is done, so the test writes this one.
	retries := wire.RetryTopic("mail", "shop")
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: retries}))
	done := order(retries, 0, "created")
	for name, value := range map[string]string{"topic": "shop", "partition": "0", "offset": "0", "attempts": "1", "reason": "bounced"} {
		done.Headers = append(done.Headers, header("teralog."+name, value)...)
	}
	v.ok(p.Produce(ctx, done))
	for _, topic := range []string{"shop", retries} {
		v.ok(nil, v.admin.SetGroupOffsets(ctx, "mail", client.GroupOffset{Topic: topic, Offset: 1}))
	}

	for range 250 { // more than two responses hold
		v.ok(nil, p.ProduceAsync(ctx, client.Record{Topic: "shop", Pinned: true, Key: []byte{0xff, 0}}, func(client.Ack, error) {}))
	}
	v.ok(nil, p.Flush(ctx))
	txn, err := v.admin.NewTxnProducer(ctx, "shop", client.TxnOptions{Timeout: 10 * time.Minute})
	v.ok(txn, err)
	v.ok(nil, txn.Begin())
	v.ok(txn.Produce(ctx, order("shop", 1, "refunded")))
	v.ok(nil, txn.Abort(ctx))
	v.ok(nil, txn.Begin())
	v.ok(txn.Produce(ctx, order("shop", 1, "shipped")))
}

// failOrder leaves the group pay with a dead letter and a waiting retry.
func (v *tour) failOrder() {
	ctx, cancel := context.WithCancel(v.t.Context())
	ended := make(chan error)
	go func() {
		o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "pay", Topics: []string{"shop"}},
			Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Hour}}}
		ended <- v.admin.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
			if d.Partition == 0 {
				return client.Permanent(errors.New("declined " + markup + unseen))
			}
			return errors.New("bank is down")
		})
	}()
	api := &consoleNode{t: v.t, http: "admin:password@" + v.nodes[0].http}
	api.awaitText("/api/lookup/related?topic=shop&partition=0&partition=1", `"offsets":{"0":1,"1":1}`)
	api.awaitText("/api/lookup?header=trace&topic=_dlq.pay", "created")
	api.awaitText("/api/lookup/delays?header=teralog.topic&topic="+wire.RetryTopic("pay", "shop"), `"staged":false`)
	api.awaitText("/api/lookup/delays?header=delay&topic=shop", "survey")
	cancel()
	<-ended
}

func (v *tour) followKey() {
	v.writeOrder()
	v.visit("topics/shop", "Show timeline")
	v.look("topic-with-form")
	v.eval(`front().querySelector("[name=key]").focus()`, nil)
	v.call("Input.insertText", map[string]string{"text": orderKey}, nil)
	v.click("Show timeline")
	v.sees("search is complete: 4 records.*index.keys=on.*is in partitions 0, 1.*murmur2_random.*partitions were added")
	v.sees("created.* mail: passed, perhaps skipped pay: dead letter .*paid mail: not yet pay: retrying .*refunded aborted .*shipped uncommitted")
	v.sees("Retries .*mail 0/0 1 bounced created done pay 1/0 1 bank is down paid waiting, due .*Dead letters .*pay 0/0 1 declined " + markup + spelt)
	v.sees("Pending delays .*expire pending .*survey pending")
	v.look("timeline")

	v.visit("timeline?topic=shop&header=trace=t=1", "complete: 1 record.*trace to the setting index.headers.*pay: dead letter")
	v.visit(orderPage+"&to=-1h", "search is complete: 0 records")
	v.ok(nil, v.admin.AlterTopic(v.t.Context(), "shop", client.TopicChange{Set: []wire.Setting{{Key: "index.keys", Value: "on"}}}))
	v.visit("records?topic=shop&partition=0", "ff 00")
	v.eval(`front().querySelector(".key a").click()`, nil)
	v.sees(`search is complete: 250 records\. Records`)
}

// workOnJobs leaves the strict queue ship with two keys behind dead letters, and one that backs off.
func (v *tour) workOnJobs() {
	ctx, cancel := context.WithCancel(v.t.Context())
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "jobs", Partitions: 1}))
	settings := []wire.Setting{{Key: "share.order", Value: "strict"}, {Key: "share.backoff.ms", Value: "1h"}}
	v.ok(nil, v.admin.Operator().AlterGroup(ctx, "ship", client.GroupChange{Set: settings}))
	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	for _, job := range []string{"a slow", "a next", "b good", "b bad", "b next", "c bad"} {
		key, value, _ := strings.Cut(job, " ")
		v.ok(p.Produce(ctx, client.Record{Topic: "jobs", Key: []byte(key), Value: []byte(value), Headers: header("batch", "1")}))
	}
	ended := make(chan error)
	go func() {
		o := client.HandlerOptions{Group: "ship", Topics: []string{"jobs"}}
		ended <- v.admin.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
			return map[string]error{"slow": errors.New("busy"), "bad": client.Permanent(errors.New("no address"))}[string(d.Value)]
		})
	}()
	api := &consoleNode{t: v.t, http: "admin:password@" + v.nodes[0].http}
	api.awaitText("/api/group?group=ship", `"waiting_keys":2`)
	api.awaitText("/api/group?group=ship", `"backing_off":1`)
	cancel()
	<-ended
}

func (v *tour) followQueue() {
	const page = "timeline?topic=jobs&header=batch=1"
	v.workOnJobs()
	v.visit(page, "search is complete: 6 records")
	v.sees("slow.* ship: backing off after delivery 1, due .*next.* ship: waiting for an earlier record of its key .*good.* ship: accepted or skipped " +
		".*bad.* ship: dead letter .*next.* ship: waiting behind the dead letter of offset 3 .*bad.* ship: dead letter")
	v.sees("Retries .*ship 0/0 1 – slow backing off")
	v.look("timeline-queue")
	v.visit("groups/ship", "Blocked keys .* b jobs/0 offset 3 1")
	v.look("group-strict")

	v.ok(v.admin.Redrive(v.t.Context(), "ship", client.RedriveOptions{Filter: func(l *client.DeadLetter) bool { return l.Offset == 3 }}))
	v.visit("dead-letters/_dlq.ship", "no address")
	v.click("Discard")
	v.confirm("Discard 1 dead letter", "Discard", "Discarded 1 letter")
	v.visit(page, "bad.* ship: redriven, waiting .*behind the dead letter of offset 3 .*bad.* ship: discarded Retries .*ship 0/3 0 – bad waiting")
}

// followKeyWithFewRights opens a shared address as a user who may see only the topic and one group.
func (v *tour) followKeyWithFewRights() {
	ctx := v.t.Context()
	v.ok(nil, v.admin.CreateUser(ctx, wire.User{Name: "support"}, "password"))
	v.ok(nil, v.admin.CreateACLs(ctx,
		wire.ACL{Principal: "support", Type: wire.ResourceCluster, Op: wire.OpDescribe},
		wire.ACL{Principal: "support", Type: wire.ResourceTopic, Name: "shop", Op: wire.OpRead},
		wire.ACL{Principal: "support", Type: wire.ResourceGroup, Name: "mail", Op: wire.OpDescribe}))
	for _, n := range v.nodes {
		(&consoleNode{t: v.t, http: "admin:password@" + n.http}).awaitText("/api/access?find=support", "mail")
	}
	api := &consoleNode{t: v.t, http: "support:password@" + v.nodes[1].http}
	if body := api.awaitText("/api/lookup/related?topic=shop&partition=0", "mail"); strings.Contains(body, "pay") || strings.Contains(body, "later") {
		v.t.Errorf("got %s, want no hidden group or topic", body)
	}
	api.awaitText("/api/lookup/states?topic=shop&group=pay&record=0.0.0.0.-1.-1.-1.-", "DENIED")
	v.logIn("support", v.nodes[1])
	v.visit(orderPage, "^(?!.*(pay|declined|bounced|later)).*search is complete: 4 records.*mail: passed.*expire pending")
	v.visit("timeline?topic=orders&key=k", "timeline is incomplete.*support")
	v.logIn("admin", v.nodes[0])
}
