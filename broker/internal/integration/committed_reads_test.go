package integration

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

func TestHTTPLookupWaitsForATransaction(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		record := func(value string) client.Record {
			return client.Record{Topic: "orders", Key: []byte("k"), Value: []byte(value)}
		}
		tx := must(s.admin.NewTxnProducer(ctx, "x", client.TxnOptions{}))
		s.want(nil, tx.Begin())
		must(tx.Produce(ctx, record("withdrawn")))
		must(must(s.admin.NewProducer(client.ProducerOptions{})).Produce(ctx, record("later")))

		const lookup, waiting = "lookup?topic=orders&key=k", "orders/0 has an open transaction at offset 0"
		u := s.web(1, "admin")
		var resume string
		s.want(nil, json.Unmarshal(u.get(lookup, 200, `"records":[]`, `"complete":false`, waiting)["resume"], &resume))
		u.get(lookup+"&resume="+resume, 503, waiting)
		s.want(nil, tx.Abort(ctx))
		time.Sleep(time.Second) // for the marker
		u.get(lookup+"&resume="+resume, 200, "later", "!withdrawn", `"complete":true`, "!waiting")
	})
}

// The defaults of queues change with the level, also for a running queue, which keeps its position.
func TestQueueDefaultsChangeWithTheLevel(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		ctx, c := r.t.Context(), r.client
		must(c.CreateTopic(ctx, client.TopicSpec{Name: "jobs"}))
		p := must(c.NewProducer(client.ProducerOptions{}))
		tx := must(c.NewTxnProducer(ctx, "x", client.TxnOptions{}))
		record := func(value string) client.Record { return client.Record{Topic: "jobs", Value: []byte(value)} }
		begin := func(value string) {
			r.ok(tx.Begin())
			must(tx.Produce(ctx, record(value)))
		}
		// start runs a worker of a new queue, and returns a check of what it has got since the last check.
		start := func(group string) (expect func(want string)) {
			r.ok(c.Operator().AlterGroup(ctx, group, client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "none"}}}))
			handled := make(chan string, 100)
			go c.Handle(ctx, client.HandlerOptions{Group: group, Topics: []string{"jobs"}}, func(_ context.Context, d client.Delivery) error {
				handled <- string(d.Value)
				return nil
			})
			return func(want string) {
				r.t.Helper()
				time.Sleep(10 * time.Second)
				var got []string
				for len(handled) > 0 {
					got = append(got, <-handled)
				}
				if slices.Sort(got); strings.Join(got, " ") != want {
					r.t.Fatalf("queue %s got %q, want %q", group, got, want)
				}
			}
		}

		must(p.Produce(ctx, record("a")))
		old := start("old")
		old("")
		begin("b")
		old("b")

		r.ok(c.UpgradeCluster(ctx, false))
		old("")
		must(tx.Produce(ctx, record("c")))
		must(p.Produce(ctx, record("d")))
		old("")
		r.ok(tx.Commit(ctx))
		old("c d")
		begin("aborted")
		r.ok(tx.Abort(ctx))
		must(p.Produce(ctx, record("e")))
		old("e")

		start("new")("a b c d e")
	}, func(_ *broker.Config, env *broker.Env) { env.Level = feature.SafeQueueDefaults - 1 })
}
