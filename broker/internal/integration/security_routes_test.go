package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/wire"
)

func TestRolesGiveTokensATenant(t *testing.T) {
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		token := func(user string) string { return r.idp.Token(user, inAnHour(), nil) }
		ann, open := r.clientOf(fixedToken(token("ann"))), r.conn(token("eve"))
		r.createTopic(r.clientOf(fixedToken(token("bob"))), "earlier")
		r.want(nil, r.admin.CreateUser(ctx, wire.User{Name: "role:team", Tenant: "retail"}, ""))
		r.want(wire.CodeInvalidName, r.admin.SetPassword(ctx, "role:team", canary))
		r.want(wire.CodeInvalidName, r.admin.AlterUser(ctx, wire.User{Name: "role:team"})) // it could then get a password
		r.want(nil, r.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "retail", Partitions: 2}))

		r.conn(token("bob")) // his topic now counts
		time.Sleep(time.Second)
		r.createTopic(ann, "second")
		_, err := r.clientOf(fixedToken(token("cy"))).CreateTopic(ctx, client.TopicSpec{Name: "third"})
		r.want(wire.CodePartitionQuota, err)

		r.want(nil, r.alter("orders", "audit=on"))
		r.want(nil, r.produce(ann, 1))
		r.want(nil, r.admin.TransferLeader(ctx, wire.PartitionID{Topic: r.orders}, 1))
		time.Sleep(time.Second)
		at := []wire.FetchPartition{{Topic: r.orders, Epoch: -1, LastEpoch: -1, MaxBytes: 1000}}
		fetch := &wire.FetchRequest{Replica: -1, MaxBytes: 1000, Partitions: at}
		r.want(nil, open.Do(ctx, fetch, new(wire.FetchResponse)))
		renewed := r.conn(r.idp.Token("flo", testidp.Claims{"roles": nil}, nil))
		must(renew(ctx, renewed, token("flo")))
		r.want(nil, renewed.Do(ctx, fetch, new(wire.FetchResponse)))
		r.bearer(2, token("di")).post("records?topic=orders", `{"key":"k"}`, 200)
		trail, tenants := r.trail(), map[string]string{}
		for _, record := range append(trail["read orders"], trail["write orders"]...) {
			tenants[record.Principal] = record.Tenant
		}
		if got := fmt.Sprint(tenants); got != "map[ann:retail di:retail eve:retail flo:retail]" {
			r.t.Errorf("the tenants are %s", got)
		}

		r.web(1, "admin").post("records?topic=second", `{"key":"k"}`, 200)
		r.want(nil, r.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "small", StoredBytes: 1}))
		r.want(nil, r.admin.AlterUser(ctx, wire.User{Name: "role:team", Tenant: "small"}))
		time.Sleep(30 * time.Second)
		if w := r.web(1, "admin").send("POST", "records?topic=second", `{"key":"k"}`); !strings.Contains(w.Body.String(), "tenant small") {
			r.t.Errorf("a write beyond the stored bytes gives %s", w.Body)
		}
	})
}

func TestDeletionDropsNoOperatorSetting(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		f := func(key, value string, want error) {
			s.t.Helper()
			name := "ord." + key + "." + value
			s.createTopic(s.admin, name, wire.Setting{Key: key, Value: value})
			id := s.Broker(1).Image().Topic(name).ID
			err := s.alice.DeleteTopic(ctx, id)
			s.want(want, err)
			if err == nil {
				return
			}
			if !strings.Contains(err.Error(), "with the setting "+key) {
				s.t.Errorf("%v does not name the setting", err)
			}
			s.want(nil, s.alter(name, "trash.period=1h"))
			s.want(nil, s.admin.DeleteTopic(ctx, id))
			s.want(want, s.alice.PurgeTopic(ctx, name))
		}

		f("audit", "reads", wire.CodeDenied)
		f("quota.bytes", "1MiB", wire.CodeDenied)
		f("quota.requests", "10", wire.CodeDenied)
		f("priority", "low", wire.CodeDenied)
		f("priority", "high", nil)
		f("audit", "off", nil)
	})
}

func TestConsoleReadsCountTheirBytes(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		s.want(nil, s.alter("orders", "audit=reads"))
		alice := s.web(1, "alice")
		alice.post("records?topic=orders", `{"key":"k","value":"`+strings.Repeat("v", 999)+`"}`, 200)
		p := must(s.alice.NewProducer(client.ProducerOptions{}))
		defer p.Close()
		must(p.Schedule(ctx, client.Record{Topic: "orders", Key: []byte("key"), Value: []byte("later")}, time.Now().Add(time.Hour)))
		var before int64
		f := func(path string, want int64) {
			s.t.Helper()
			alice.send("GET", path, "")
			var total int64
			for _, r := range s.trail()["read orders"] {
				total += r.Bytes
			}
			if total-before != want {
				s.t.Errorf("%s is audited with %d bytes, want %d", path, total-before, want)
			}
			before = total
		}
		f("records?topic=orders", 1000)
		f("value?topic=orders&offset=0", 999)
		f("delays?topic=orders", 3)
		f("delays?topic=orders&key=key", 8)

		for scope, name := range map[wire.QuotaScope]string{wire.QuotaUser: "alice", wire.QuotaTopic: "orders"} {
			s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: scope, Name: name, Bytes: 100}))
			time.Sleep(time.Second)
			alice.get("records?topic=orders", 200)
			alice.get("value?topic=orders&offset=0", 429, name)
			s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: scope, Name: name}))
		}
	})
}

func TestDeniedReadNamesThePermission(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		f := func(topic, want string) string {
			s.t.Helper()
			x := must(s.alice.NewConsumer(client.ConsumerOptions{}))
			defer x.Close()
			err := x.AssignTopic(ctx, topic, client.Range{})
			if err == nil {
				_, err = x.Poll(ctx)
			}
			if !errors.Is(err, wire.CodeDenied) || !strings.Contains(err.Error(), want) {
				s.t.Fatalf("got %v, want %q", err, want)
			}
			return strings.ReplaceAll(err.Error(), topic, "T")
		}
		if exists, missing := f("orders", "describe permission"), f("missing", "describe permission"); exists != missing {
			s.t.Errorf("the errors reveal what exists: %s; %s", exists, missing)
		}
		s.allow(wire.OpWrite)
		f("orders", `read permission on topic "orders"`)
	})
}
