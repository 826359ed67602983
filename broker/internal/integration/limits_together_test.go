package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// One broker is filled to several limits of the manual, refuses more, and serves after a restart.
func TestLimitsHoldTogether(t *testing.T) {
	testenv.Long(t)
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		fill := func(what string, limit, step int, add func(names []string) error) {
			var names []string
			for n := range limit {
				names = append(names, fmt.Sprint("user-", n))
			}
			for some := range slices.Chunk(names, step) {
				if err := add(some); err != nil {
					s.t.Fatalf("%s from %s: %v", what, some[0], err)
				}
			}
			s.want(wire.CodeTooLarge, add([]string{"one-more"}))
		}
		fill("access rules", 50_000, 1000, func(names []string) error {
			var rules []wire.ACL
			for _, name := range names {
				rules = append(rules, wire.ACL{Principal: name, Type: wire.ResourceTopic, Name: name, Op: wire.OpRead})
			}
			return s.admin.CreateACLs(ctx, rules...)
		})
		fill("client quotas", 20_000, 16, func(names []string) error {
			var quotas []wire.ClientQuota
			for _, name := range names {
				quotas = append(quotas, wire.ClientQuota{User: name, Limit: wire.ProduceRate, Value: 1 << 20})
			}
			return s.admin.Operator().SetClientQuotas(ctx, quotas...)
		})

		conn, err := s.dial(wire.Credentials{User: "admin", Password: canary})
		s.want(nil, err)
		defer conn.Close()
		fillBy := func(limit int, refusal wire.Code, request func(name string) wire.Message) {
			ask := func(n int) error {
				req := request(fmt.Sprint("user-", n))
				return conn.Do(ctx, req, req.API().NewResponse())
			}
			const inFlight = 100
			var all sync.WaitGroup
			for first := range inFlight {
				all.Go(func() {
					for n := first; n < limit; n += inFlight {
						if err := ask(n); err != nil {
							s.t.Errorf("%v %d: %v", request("").API(), n, err)
							return
						}
					}
				})
			}
			all.Wait()
			s.want(refusal, ask(limit))
		}
		fillBy(50_000-2, wire.CodeTooLarge, func(name string) wire.Message { // beside admin and alice
			return &wire.AlterUserRequest{Action: wire.UserCreate, User: wire.User{Name: name}}
		})
		fillBy(50_000, wire.CodeTooLarge, func(name string) wire.Message {
			return &wire.SetQuotaRequest{Quota: wire.Quota{Scope: wire.QuotaUser, Name: name, Bytes: 1 << 20}}
		})
		s.want(nil, s.alter("orders", "cleanup.policy=compact"))
		fillBy(32, wire.CodeInvalidRequest, func(name string) wire.Message {
			return &wire.MirrorHoldRequest{Mirror: name + "@standby", Topic: s.orders, Offsets: []wire.Offset{0}}
		})

		record := client.Record{Topic: strings.Repeat("t", wire.MaxName), Key: []byte("k"), Value: make([]byte, 16200<<10)}
		for n := range wire.MaxHeaders {
			record.Headers = append(record.Headers, wire.Header{Key: fmt.Appendf(nil, "%04d", n), Value: make([]byte, 56)})
		}
		s.createTopic(s.admin, record.Topic, nodetest.Settings("max.batch.bytes=16320KiB")...)
		p, err := s.admin.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		defer p.Close()
		_, err = p.Produce(ctx, record)
		s.want(nil, err)

		s.Kill(1)
		s.Restart()
		found, err := s.admin.Lookup(ctx, record.Topic, client.LookupOptions{Filter: wire.Filter{Headers: record.Headers[:16]}})
		if err != nil || len(found) != 1 || len(found[0].Value) != len(record.Value) {
			s.t.Errorf("found %d records and %v, want the large one", len(found), err)
		}
	})
}
