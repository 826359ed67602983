package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A trailReader reads the audit trail piece by piece.
type trailReader struct {
	*secured
	next int64
}

// news describes the records since the last call that have one of the actions.
func (r *trailReader) news(actions ...string) (lines []string) {
	r.t.Helper()
	r.want(nil, r.admin.Operator().ScanAudit(r.t.Context(), client.AuditOptions{Start: r.next}, func(line []byte) error {
		var a wire.AuditRecord
		err := json.Unmarshal(line, &a)
		if r.next = a.Seq + 1; slices.Contains(actions, a.Action) {
			code, _, _ := strings.Cut(a.Error, ":")
			text := fmt.Sprintln(a.Principal, a.Protocol, a.Mechanism, a.Action, a.Resource, a.Origins, a.Outcome, code, a.Offsets, a.Detail)
			lines = append(lines, strings.Join(strings.Fields(text), " "))
			if a.Principal == "alice" && a.Source != "" && a.Tenant != "default" {
				r.t.Errorf("got the tenant %q in %s", a.Tenant, line)
			}
		}
		return err
	}))
	return lines
}

func (r *trailReader) wantNews(what string, actions []string, want ...string) {
	r.t.Helper()
	if got := r.news(actions...); !slices.Equal(got, want) {
		r.t.Errorf("%s:\n got %q\nwant %q", what, got, want)
	}
}

var dataActions = []string{"read", "write"}

func (s *secured) alter(topic string, settings ...string) error {
	var change client.TopicChange
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		change.Set = append(change.Set, wire.Setting{Key: key, Value: value})
	}
	return s.admin.AlterTopic(s.t.Context(), topic, change)
}

func twoRecords(topic wire.TopicID) wire.Batch {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: topic})
	builder.Add(1000, nil, []byte("a"), nil)
	builder.Add(1000, nil, []byte("b"), nil)
	buf, _ := builder.Build()
	defer buf.Release()
	return slices.Clone(buf.B)
}

func TestTrailShowsLoginsReadsAndWritesOfEveryListener(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.alter("orders", "audit=on"))
		s.allow(wire.OpAll)
		trail := &trailReader{secured: s}
		trail.news()
		alice := (&matrix{secured: s}).connect("alice")
		for range 3 {
			s.web(1, "alice").get("topics", 200)
		}
		trail.wantNews("logins", []string{"login"},
			"alice native SCRAM-SHA-256 login ok", "alice kafka SCRAM-SHA-256 login ok", "alice http PLAIN login ok")

		f := func(request any, want string) {
			t.Helper()
			_, response := alice.send(request)
			trail.wantNews(fmt.Sprintf("%s, with the response %.200s", routeOf(request), response), dataActions, want)
		}
		batch := func() wire.Batch { return twoRecords(s.orders) }
		records := append(batch().AppendKafkaHeader(nil), batch()[wire.HeaderSize:]...)
		f(&wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{batch()}}, "alice write orders ok 0:0-1")
		f(viaKafka[protocol.ProduceResponse](protocol.Produce, &protocol.ProduceRequest{Acks: -1, TimeoutMillis: 1000,
			Topics: kafkaTopic("orders", protocol.ProducePartition{Records: records})}), "alice write orders ok 0:2-3")
		f(httpRequest{"/api/records?topic=orders", `[{"key":"k"},{"key":"other"},{"key":"k"}]`}, "alice write orders ok 0:4-6")

		const fetched, matched = "alice read orders ok 0:2-6", "alice read orders ok 0:4,6"
		from := []wire.FetchPartition{{Topic: s.orders, Offset: 3, Epoch: -1, LastEpoch: -1, MaxBytes: 9999}}
		f(&wire.FetchRequest{Replica: -1, MaxBytes: 9999, Partitions: from}, fetched) // the batch of offset 3 begins at 2
		f(viaKafka[protocol.FetchResponse](protocol.Fetch, &protocol.FetchRequest{SessionEpoch: -1, MaxBytes: 9999,
			Topics: []protocol.FetchTopic[protocol.FetchPartition]{{Name: "orders",
				Partitions: []protocol.FetchPartition{{Offset: 3, LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 9999}}}}}), fetched)
		f(viaGet("/api/fetch?topic=orders&offset=3"), fetched)
		f(&wire.FetchRequest{Replica: -1, MaxBytes: 9999, Partitions: from, Filter: wire.Filter{Key: []byte("k")}}, matched)
		f(viaGet("/api/lookup?topic=orders&key=k"), matched)
		f(viaGet("/api/records?topic=orders&key=k"), matched)
		f(viaGet("/api/value?topic=orders&offset=1"), "alice read orders ok 0:1")
	}, withKafka)
}

func TestTrailShowsReadsFromAFollower(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		settings := []wire.Setting{{Key: "leader.rack", Value: "2"}, {Key: "audit", Value: "reads"}}
		id, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "ordinary", Settings: settings})
		s.want(nil, err)
		s.allow(wire.OpRead)
		batch := twoRecords(id)
		s.want(nil, s.callAsAdmin(2, &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{batch}}))
		time.Sleep(time.Second)
		from := []wire.FetchPartition{{Topic: id, Epoch: -1, LastEpoch: -1, MaxBytes: 9999}}
		req := &wire.FetchRequest{Replica: -1, Rack: "1", MaxBytes: 9999, Partitions: from}
		s.want(nil, s.aliceConn().Do(ctx, req, new(wire.FetchResponse)))
		if reads := s.trail()["read ordinary"]; len(reads) != 1 || reads[0].Node != 1 || reads[0].Offsets != "0:0-1" {
			t.Errorf("got %+v, want offsets 0 and 1 from node 1", reads)
		}
	})
}

func TestTrailLocatesAWriteThatTimedOut(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.want(nil, s.alter("orders", "audit=writes"))
		trail := &trailReader{secured: s}
		leader, follower := s.ordersLeader()
		s.Isolate(follower)
		batch := twoRecords(s.orders)
		s.want(nil, s.callAsAdmin(leader, &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 50, Batches: []wire.Batch{batch}}))
		s.Kill(follower)
		time.Sleep(15 * time.Second)
		trail.wantNews("the write", dataActions, "admin write orders ok 0:0-1", "admin write orders ok 0:0-1 not acknowledged")
	})
}

func TestTrailFollowsDelaysAndDeadLetters(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.alter("orders", "audit=on"))
		s.allow(wire.OpAll)
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Type: wire.ResourceGroup, Name: "pay", Op: wire.OpRead}))
		trail := &trailReader{secured: s}
		s.scheduleOrder(s.alice, 5*time.Second)
		s.scheduleOrder(s.admin, 5*time.Second)
		_, err := s.alice.ListDelays(ctx, "orders", 10)
		s.want(nil, err)
		trail.wantNews("scheduling", dataActions,
			"alice write orders ok delayed records", "admin write orders ok delayed records", "alice read orders ok delayed records")
		time.Sleep(6 * time.Second)
		trail.wantNews("delivery", dataActions,
			"alice write orders ok 0:0 delivered when due", "admin write orders ok 0:1 delivered when due")

		o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "pay", Topics: []string{"orders"}, Range: client.Range{To: client.End()}},
			Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Second}}}
		s.want(nil, s.alice.Handle(ctx, o, func(context.Context, client.Delivery) error { return errors.New("no") }))
		s.web(1, "alice").get("dead-letters?topic=_dlq.pay", 200)
		got, retries := trail.news(dataActions...), wire.RetryTopic("pay", "orders")
		for _, want := range []string{"write " + retries, "read " + retries, "write _dlq.pay", "read _dlq.pay"} {
			if !slices.ContainsFunc(got, func(line string) bool { return strings.HasPrefix(line, "alice "+want+" orders ok 0:0") }) {
				t.Errorf("no record of alice's %s with its origin and offsets in %q", want, got)
			}
		}

		later := client.TopicSpec{Name: "orders-later", Settings: []wire.Setting{{Key: "delay.target", Value: "orders"}}}
		_, err = s.admin.CreateTopic(ctx, later)
		s.want(nil, err)
		s.web(1, "alice").post("records?topic=orders-later", `{"headers":{"delay":"3s"}}`, 200)
		time.Sleep(10 * time.Second)
		trail.wantNews("a delay topic", dataActions,
			"alice write orders-later orders ok 0:0", "@broker write orders ok 0:2 delivered from orders-later")

		s.want(nil, s.alter("orders", "audit=off"))
		s.web(1, "alice").get("dead-letters?topic=_dlq.pay", 200)
		trail.wantNews("without the setting", dataActions)
	})
}

func TestActionsLeaveTheSameRecordsByEveryRoute(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		trail, web, root := &trailReader{secured: s}, s.web(1, "admin"), (&matrix{secured: s}).connect("admin")
		for _, overHTTP := range []bool{false, true} {
			body := web.schedule()
			var named struct{ ID string }
			s.want(nil, json.Unmarshal([]byte(body), &named))
			id, _ := wire.ParseDelayID(named.ID)
			if overHTTP {
				web.post("delays/cancel", body, 200)
				web.post("delays/cancel", body, 404)
			} else {
				s.want(nil, s.admin.CancelDelay(ctx, id))
				s.want(wire.CodeUnknownDelay, s.admin.CancelDelay(ctx, id))
			}
			trail.wantNews(fmt.Sprint("cancel, HTTP ", overHTTP), []string{"delay.cancel"},
				"admin delay.cancel orders ok "+named.ID, "admin delay.cancel orders failed UNKNOWN_DELAY "+named.ID)

			for _, verb := range []string{"discard", "redrive"} {
				s.failOrders(1)
				first, last := s.deadLetterBounds()
				trail.news()
				if overHTTP {
					web.post("dead-letters/"+verb, `{"group":"pay"}`, 200)
				} else {
					_, err := s.admin.Redrive(ctx, "pay", client.RedriveOptions{Discard: verb == "discard"})
					s.want(nil, err)
				}
				action := "dlq." + verb
				letters := "admin " + action + " pay %s" + fmt.Sprintf(" letters among offsets %d to %d", first, last)
				trim := "admin topic.trim _dlq.pay %s" + fmt.Sprintf(" partition 0 before offset %d", last+1)
				trail.wantNews(fmt.Sprint(verb, ", HTTP ", overHTTP), []string{action, "topic.trim"},
					fmt.Sprintf(letters, "requested"), fmt.Sprintf(trim, "requested"), fmt.Sprintf(trim, "ok"), fmt.Sprintf(letters, "ok"))
			}
		}

		for _, request := range []any{
			&wire.DeleteGroupRequest{Group: "absent"},
			viaKafka[protocol.DeleteGroupsResponse](protocol.DeleteGroups, &protocol.DeleteGroupsRequest{Groups: []string{"absent"}}),
		} {
			time.Sleep(61 * time.Second) // or the second is a retry of the first
			root.send(request)
			trail.wantNews(routeOf(request), []string{"group.delete"},
				"admin group.delete absent requested", "admin group.delete absent failed UNKNOWN_GROUP")
		}
	}, withKafka)
}

// deadLetterBounds returns the first and the last offset of the dead-letter topic of pay.
func (s *secured) deadLetterBounds() (first, last wire.Offset) {
	time.Sleep(time.Second) // for the last transaction's marker
	v := s.Broker(1).Set().Replica(wire.PartitionID{Topic: s.Broker(1).Image().Topic("_dlq.pay").ID}).View()
	return v.Start, v.End - 1
}

func TestTrailCanBeTiered(t *testing.T) {
	store := vfs.NewMemFS(1)
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.trail()
		s.want(wire.CodeInvalidSetting, s.alter("@audit", "cleanup.policy=compact"))
		s.want(nil, s.alter("@audit", "tier=on", "segment.age=1s", "local.retention.bytes=1"))
		audit := wire.PartitionID{Topic: coord.AuditTopic}
		for n := range 5 {
			time.Sleep(3 * time.Second)
			s.want(nil, s.alter("orders", fmt.Sprintf("retention.age=%dd", n+1)))
		}
		leader := int(s.Broker(1).Image().Partition(audit).Leader)
		s.Await("the disk has lost records", func() bool { return s.Broker(leader).Set().Replica(audit).View().Log.Start() > 8 })
		s.Kill(leader)
		time.Sleep(11 * time.Second)
		s.allow(wire.OpRead)
		if trail := s.trail(); len(trail["topic.alter orders"]) != 5 || len(trail["acl.create ord"]) != 1 {
			t.Errorf("got the trail %v", trail)
		}
		(&trailReader{s, 2}).wantNews("from record 2", []string{"topic.create"}, "admin topic.create orders ok partitions=1 owner=user:admin")
		s.web(leader%3+1, "admin").get("audit?find=topic.create", 200, "orders")
	}, func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", store })
}
