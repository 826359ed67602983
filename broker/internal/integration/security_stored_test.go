package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const storedLimit = 256 << 10

// refusalTimeout ends between two retries, so that the last outcome is known.
const refusalTimeout = 3100 * time.Millisecond

var storedQuota = wire.Quota{Scope: wire.QuotaTenant, Name: "retail", StoredBytes: storedLimit}

// A retailRig has the user bob, with all rights on topics, in a tenant with storedQuota.
type retailRig struct {
	*secured
	ctx context.Context
	bob *client.Client
	p   *client.Producer
}

func withRetail(t *testing.T, nodes int, f func(context.Context, retailRig)) {
	withLogins(t, nodes, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "bob", Tenant: "retail"}, canary))
		for _, kind := range []wire.ResourceType{wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID} {
			s.addRules(wire.ACL{Principal: "bob", Type: kind, Name: "*", Op: wire.OpAll})
		}
		s.want(nil, s.admin.SetQuota(ctx, storedQuota))
		bob := s.client("bob")
		p, err := bob.NewProducer(client.ProducerOptions{DeliveryTimeout: refusalTimeout})
		s.want(nil, err)
		defer p.Close()
		f(ctx, retailRig{s, ctx, bob, p})
	})
}

func kilobyteFor(topic string) client.Record {
	return client.Record{Topic: topic, Value: make([]byte, 1000)}
}

func (r retailRig) write(topic string) error {
	_, err := r.p.Produce(r.ctx, kilobyteFor(topic))
	return err
}

func (r retailRig) wantRefusal(err error) {
	r.t.Helper()
	if !errors.Is(err, wire.CodeBusy) || !strings.Contains(err.Error(), "tenant retail has reached") {
		r.t.Fatalf("got %v, want BUSY with the tenant's name", err)
	}
}

// fill writes until it is refused, and returns the number of records.
func (r retailRig) fill(topic string, write func(string) error) (n int) {
	r.t.Helper()
	err := write(topic)
	for ; err == nil && n < 2*storedLimit/1000; n++ {
		err = write(topic)
	}
	r.wantRefusal(err)
	r.wantStored(100, 105)
	return n
}

// wantStored takes percentages of the limit.
func (r retailRig) wantStored(least, most int64) {
	r.t.Helper()
	a, err := r.admin.Operator().Traffic(r.ctx, client.TrafficOptions{Match: "retail"})
	r.want(nil, err)
	if got := 100 * a.Tenants[0].StoredBytes / storedLimit; got < least || got > most {
		r.t.Fatalf("the tenant stores %d%% of its quota, want %d to %d", got, least, most)
	}
}

func (r retailRig) wantWarning(want string) {
	r.t.Helper()
	time.Sleep(time.Second)
	h, err := r.admin.Health(r.ctx)
	r.want(nil, err)
	got := ""
	for _, f := range h.Findings {
		if strings.HasPrefix(f.Kind, "tenant_") {
			got += f.Kind
		}
	}
	if got != want {
		r.t.Errorf("health: got %q, want %q", got, want)
	}
}

func TestStoredBytesAtTheLimit(t *testing.T) {
	testenv.Medium(t)
	withRetail(t, 3, func(ctx context.Context, r retailRig) {
		r.wantWarning("tenant_unused")
		r.createTopic(r.bob, "carts")
		n := r.fill("carts", r.write)
		if n > storedLimit/3000 {
			r.t.Errorf("%d records were stored, so their replicas did not count", n)
		}
		r.wantWarning("tenant_full")
		r.want(nil, r.write("orders")) // of another tenant
		r.web(1, "bob").post("records?topic=carts", `{}`, 503, "tenant retail")
		for _, change := range []client.TopicChange{{Unset: []string{"owner"}}, {Set: []wire.Setting{{Key: "owner", Value: "user:alice"}}}} {
			r.want(wire.CodeDenied, r.bob.AlterTopic(ctx, "carts", change))
		}
		r.createTopic(r.bob, "unowned", wire.Setting{Key: "owner", Value: "none"})
		r.createTopic(r.admin, "given", wire.Setting{Key: "owner", Value: "user:bob"})
		r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "carts"})
		for _, topic := range []string{"unowned", "given", "later"} {
			r.wantRefusal(r.write(topic))
		}

		var o client.HandlerOptions
		o.Group, o.Topics, o.Range.To, o.Retry.Delays = "g", []string{"carts"}, client.End(), []time.Duration{time.Second}
		first := true
		bounded, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		r.want(nil, r.bob.Handle(bounded, o, func(context.Context, client.Delivery) error {
			if first {
				first = false
				return errors.New("down")
			}
			return nil
		}))

		_, err := r.bob.Trim(ctx, "carts", 0, wire.Offset(n))
		r.want(nil, err)
		for range n * 85 / 100 {
			r.want(nil, r.write("given"))
		}
		r.wantWarning("tenant_high")
		r.fill("given", r.write)
		r.want(nil, r.bob.AlterTopic(ctx, "given", client.TopicChange{Set: []wire.Setting{{Key: "retention.age", Value: "1s"}}}))
		r.Await("retention", func() bool { return r.write("carts") == nil })
		r.wantWarning("")
	})
}

func TestStoredBytesOfABrokerThatIsDown(t *testing.T) {
	testenv.Medium(t)
	withRetail(t, 5, func(ctx context.Context, r retailRig) {
		for n, name := range []string{"away", "here"} {
			spec := client.TopicSpec{Name: name, Placement: [][]wire.NodeID{{wire.NodeID(n + 1)}}}
			spec.Settings = []wire.Setting{{Key: "owner", Value: "user:bob"}}
			_, err := r.admin.CreateTopic(ctx, spec)
			r.want(nil, err)
		}
		r.fill("away", r.write)
		r.Kill(1)
		time.Sleep(3 * time.Second)
		r.Stop(2)
		r.Restart(2)
		time.Sleep(3 * time.Second)
		r.wantRefusal(r.write("here"))
	})
}

func TestStoredBytesOfDelaysTransactionsAndTrash(t *testing.T) {
	withRetail(t, 1, func(ctx context.Context, r retailRig) {
		r.createTopic(r.bob, "carts", wire.Setting{Key: "trash.period", Value: "1d"})
		var ids []wire.DelayID
		n := r.fill("carts", func(topic string) error {
			id, err := r.p.Schedule(ctx, kilobyteFor(topic), time.Now().Add(time.Hour))
			ids = append(ids, id)
			return err
		})
		r.Stop(1)
		r.Restart()
		r.wantRefusal(r.write("carts"))
		for _, id := range ids[:n] {
			r.want(nil, r.bob.CancelDelay(ctx, id))
		}
		r.wantStored(0, 0)

		tx, err := r.bob.NewTxnProducer(ctx, "tx", client.TxnOptions{Producer: client.ProducerOptions{DeliveryTimeout: refusalTimeout}})
		r.want(nil, err)
		r.want(nil, tx.Begin())
		r.fill("carts", func(topic string) error {
			_, err := tx.Produce(ctx, kilobyteFor(topic))
			return err
		})
		r.want(nil, tx.Abort(ctx))
		tx.Close()

		r.want(nil, r.bob.DeleteTopic(ctx, r.Broker(1).Image().Topic("carts").ID))
		r.createTopic(r.bob, "new")
		r.Stop(1)
		r.Restart()
		r.wantRefusal(r.write("new"))
		r.want(nil, r.bob.PurgeTopic(ctx, "carts"))
		r.want(nil, r.write("new"))
	})
}

func TestStoredBytesAsASetting(t *testing.T) {
	withRetail(t, 1, func(ctx context.Context, r retailRig) {
		f := func(change error, want int64) {
			r.t.Helper()
			r.want(nil, change)
			if got, err := r.admin.ListQuotas(ctx); err != nil || len(got) != 1 || got[0].StoredBytes != want {
				r.t.Fatalf("got %v (%v), want %d stored bytes", got, err, want)
			}
		}
		apply := func(text string) error {
			plan, err := r.admin.Operator().Plan(ctx, client.ClusterFile{Text: []byte(text)})
			r.want(nil, err)
			return r.admin.Operator().Apply(ctx, plan, func(int) {})
		}
		f(r.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "retail"}), storedLimit) // as an older program does
		f(apply("[quota tenant retail]\npartitions = 9\n"), storedLimit)
		exported, err := r.admin.Operator().Export(ctx, "quotas")
		r.want(nil, err)
		f(apply("[quota tenant retail]\nstored-bytes = none\n"), 0)
		f(apply(exported), storedLimit)
		r.want(wire.CodeDenied, r.bob.SetQuota(ctx, storedQuota))
		if got := r.trail()["quota.set retail"][0].Detail; !strings.Contains(got, "stored-bytes=262144") {
			r.t.Errorf("the audit record %q lacks the limit", got)
		}
	})
}
