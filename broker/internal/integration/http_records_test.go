package integration

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestHTTPRecordsThroughAnyBroker(t *testing.T) {
	t.Setenv("TERALOG_USER", "unrelated") // as in a pod whose probes log in
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		const record = `"key":"k","value":{"base64":"/wA="},"headers":[["h","1"],["h",null]]}`
		for i := range 3 {
			u := s.web(i+1, "admin")
			u.post("records?topic=orders&dry_run=true", "{"+record, 200, "Append 1 record of 6 bytes to orders/0.")
			u.post("records?topic=orders", "{"+record, 200, fmt.Sprintf(`"offset":%d`, 3*i))
			conditional := fmt.Sprint("records?topic=orders&expected_offset=", 3*i+1)
			u.post(conditional, `[{"value":{"a":1}},{"value":""}]`, 200, fmt.Sprintf(`"offset":%d`, 3*i+2))
			for _, path := range []string{conditional, conditional + "&dry_run=true"} {
				u.post(path, `{}`, 409, "CONFLICT", fmt.Sprintf(`"end":%d`, 3*i+3), `"indefinite":false`)
			}
			u.get(fmt.Sprint("fetch?topic=orders&limit=2&offset=", 3*i), 200, record, `"value":"{\"a\":1}"`, fmt.Sprintf(`"next":%d,`, 3*i+2))
		}
		_, other := s.ordersLeader()
		u := s.web(other, "admin")
		u.post("records?topic=orders&delay=3s", `{"value":"late"}`, 200, "delay_id")
		u.get("fetch?topic=orders&offset=9&wait=1s", 200, `{"records":[],"next":9,"end":9}`)
		u.get("fetch?topic=orders&offset=9&wait=10s", 200, `"value":"late"`)
		u.post("records?topic=orders&delay=-3s&dry_run=true", `{}`, 200)
		u.get("fetch?topic=orders&offset=99", 404, "outside 0 to 10")
		u.get("fetch?topic=orders&wait=1h", 400, "up to 20s")

		large := `"value":"` + strings.Repeat("x", 900<<10) + `"`
		u.post("records?topic=orders", strings.Repeat("{"+large+"}\n", 4), 200, `"offset":13`)
		u.get("fetch?topic=orders&offset=13", 200, large)

		s.want(nil, s.admin.DeleteTopic(ctx, s.orders))
		u.post("topics", `{"topic":"orders","partitions":4}`, 200)
		u.post("records?topic=orders", `{"key":"k"}`, 200, fmt.Sprintf(`{"partition":%d,"offset":0}`, client.PartitionOf([]byte("k"), 4)))
		u.get("fetch?topic=orders", 400, "partition is required")
	})
}

func TestHTTPAppendSurvivesFailover(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		leader, other := s.ordersLeader()
		u := s.web(other, "admin")
		s.Net.SetDelay(time.Millisecond)
		var killer sync.WaitGroup
		for i := range 10 {
			if i == 5 {
				killer.Go(func() {
					time.Sleep(2500 * time.Microsecond) // while the request is in flight
					s.Kill(leader)
				})
			}
			u.post("records?topic=orders", `{}`, 200, fmt.Sprintf(`"offset":%d}`, i))
		}
		killer.Wait()
		u.get("fetch?topic=orders", 200, `"end":10`)
		u.get("brokers", 200, fmt.Sprintf(`"missing_nodes":[%d]`, leader))

		s.Kill(6 - leader - other)
		if w := u.send("POST", "records?topic=orders", `{}`); w.Code != 503 && w.Code != 504 {
			s.t.Errorf("without a majority: %d %s", w.Code, w.Body)
		}
	})
}

func TestHTTPRecordsObeyQuotas(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "alice", Bytes: 10 << 10}))
		_, other := s.ordersLeader()
		u := s.web(other, "alice")
		u.post("records?topic=orders", `{"value":"`+strings.Repeat("x", 500<<10)+`"}`, 200)
		u.get("fetch?topic=orders", 429, "QUOTA")
		u.post("records?topic=orders", `{}`, 429, "QUOTA", `"indefinite":false`)
		s.web(other, "admin").post("records?topic=orders", `{}`, 200, `"offset":1}`)
	})
}

// TestHTTPAppendFollowsItsUser changes a user whose producer is kept between requests.
func TestHTTPAppendFollowsItsUser(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		right := wire.ACL{Principal: "bob", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite}
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "bob", Tenant: "retail"}, canary))
		_, other := s.ordersLeader()
		f := func(change error, body string, status int) {
			s.t.Helper()
			s.want(nil, change)
			synctest.Wait()
			s.web(other, "bob").post("records?topic=orders", body, status)
		}
		f(s.admin.CreateACLs(ctx, right), `{}`, 200)
		f(s.admin.DeleteACLs(ctx, right), `{}`, 403)
		f(s.admin.CreateACLs(ctx, right), `{}`, 200)
		f(s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "retail", Bytes: 10 << 10}), `{"value":"`+strings.Repeat("x", 500<<10)+`"}`, 200)
		f(nil, `{}`, 429)
		f(s.admin.DeleteUser(ctx, "bob"), `{}`, 401)
	})
}

func TestHTTPAppendRefusesBadInput(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		f := func(query, body string, status int, text string) {
			s.t.Helper()
			u.post("records?topic=orders"+query, body, status, text)
		}
		f("", "", 400, "no record")
		f("", "{}\n{\"valu\":1}", 400, "record 2, line 2: unknown field")
		f("", `[{}`, 400, "ends inside")
		f("", `{"partition":-2}`, 404, "partitions 0 to 0")
		f("", `{"value":"`+strings.Repeat("x", 1<<20)+`"}`, 413, "max.batch.bytes")
		f("", strings.Repeat(" ", 4<<20)+"{}", 413, "4MiB")
		f("", strings.Repeat("{}\n", 10_001), 413, "10000 records")
		f("x", "{}", 404, "no topic")
		f("&dry_run", "{}", 400, "no value")
		f("&dry_run=maybe", "{}", 400, "true or false")
		f("&dryrun=true", "{}", 400, "unknown parameter")
		f("&expected_offset=", "{}", 400, "no value")
		f("&expected_offset=x", "{}", 400, "whole number")
		f("&expected_offset=0&delay=1s", "{}", 400, "cannot have")
		f("&delay=400d", "{}", 400, "INVALID_DELAY")
		f("&delay=1s&at=now", "{}", 400, "exclude")
		u.post("records?topic=@audit", "{}", 404)
		u.get("fetch?topic=@audit", 404)
		for i := range 3 {
			f("", "\uFEFF{}\r\n", 200, fmt.Sprintf(`"offset":%d}`, i))
		}
		if n := s.web(1, "admin").requests(wire.APIInitProducer); n != 1 {
			s.t.Errorf("three appends took %v producer ids", n)
		}
	})
}

func TestHTTPRecordsShowTheirTransactions(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		want := []string{"committed", "aborted", "uncommitted", "aborted", "committed", "uncommitted", ""}
		for i, outcome := range want[:6] {
			txn, err := s.admin.NewTxnProducer(ctx, fmt.Sprint(i), client.TxnOptions{})
			s.want(nil, cmp.Or(err, txn.Begin()))
			_, err = txn.Produce(ctx, client.Record{Topic: "orders", Value: []byte(outcome)})
			if s.want(nil, err); outcome == "committed" {
				s.want(nil, txn.Commit(ctx))
			} else if outcome == "aborted" {
				s.want(nil, txn.Abort(ctx))
			}
		}
		s.want(nil, s.produce(s.admin, 1))
		time.Sleep(time.Second) // for the markers
		for node := 1; node <= 3; node++ {
			u := s.web(node, "admin")
			for _, from := range []string{"offset=0", "before=99"} {
				var got []struct{ Transaction string }
				s.want(nil, json.Unmarshal(u.get("records?topic=orders&isolation=read_uncommitted&"+from, 200)["records"], &got))
				if !slices.EqualFunc(got, want, func(r struct{ Transaction string }, w string) bool { return r.Transaction == w }) {
					s.t.Errorf("node %d, %s: got %q, want %q", node, from, got, want)
				}
			}
			const waiting = `"waiting":"orders/0 has an open transaction at offset `
			u.get("records?topic=orders", 200, `"committed"`, "!aborted", "!uncommitted", waiting)
			u.get("fetch?topic=orders", 200, `"committed"`, "!aborted", "!uncommitted", waiting, `"end":11`)
			u.get("fetch?topic=orders&isolation=read_uncommitted", 200, "aborted", "uncommitted")
		}
	})
}

func TestOverviewSeesSingleRecords(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		s.want(nil, s.produce(s.admin, 1))
		u.get("brokers", 200, `,1]},"limits"`) // the total of the latency histogram
		u.post("records?topic=orders", `{}`, 200)
		u.get("brokers", 200, `,2]},"limits"`)
	})
}

// TestAbandonedFetchesAreBounded matters because a waiting fetch occupies the connection between
// two brokers that coordinators also use.
func TestAbandonedFetchesAreBounded(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		leader, other := s.ordersLeader()
		u := s.web(other, "admin")
		for range 20 {
			impatient, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			u.edit = func(r *http.Request) {
				*r = *r.WithContext(impatient)
				arriveAt(r, "127.0.0.1")
			}
			u.send("GET", "fetch?topic=orders&wait=20s", "")
			cancel()
		}
		synctest.Wait()
		s.web(leader, "admin").get("overview", 200, `"name":"waiting fetches","unit":"","used":0,`)
	})
}

// TestHTTPReadsOfSilentLeader expects a response before the HTTP server drops the connection.
func TestHTTPReadsOfSilentLeader(t *testing.T) {
	for _, path := range []string{"fetch?topic=orders&wait=20s", "records?topic=orders"} {
		withLogins(t, 3, func(ctx context.Context, s *secured) {
			leader, other := s.ordersLeader()
			u := s.web(other, "admin")
			u.get("fetch?topic=orders", 200)
			s.Net.Stall(testcluster.PeerAddr(leader), true)
			defer s.Net.Stall(testcluster.PeerAddr(leader), false)
			began := time.Now()
			if u.get(path, 504, "TIMEOUT"); time.Since(began) > 10*time.Second {
				s.t.Errorf("%s took %v", path, time.Since(began))
			}
		})
	}
}
