package integration

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// TestActionsObeyACLs runs every action through every broker: denied, previewed, and done.
func TestActionsObeyACLs(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		var rights []wire.ACL
		for _, a := range []wire.ACL{{Type: wire.ResourceTopic, Name: "ord", Prefixed: true, Op: wire.OpAll}, {Type: wire.ResourceGroup, Name: "pay", Op: wire.OpRead}} {
			a.Principal, a.Host = "alice", "192.0.2.1" // the address of httptest's requests
			rights = append(rights, a)
		}
		for node := 1; node <= 3; node++ {
			alice := s.web(node, "alice")
			f := func(path, body, effect, audited string) {
				s.t.Helper()
				records := func() (n int) {
					for _, r := range s.trail()[audited] {
						if r.Principal == "alice" && r.Source == "192.0.2.1" && r.Outcome == "ok" {
							n++
						}
					}
					return n
				}
				denials := func() (n int64) {
					for _, all := range s.trail() {
						for _, r := range all {
							if r.Principal == "alice" && r.Outcome == "denied" {
								n += r.Count
							}
						}
					}
					return n
				}
				before := records()
				s.web(node, "").post(path, body, 401)
				alice.post(path+"&dry_run=true", body, 403, "DENIED")
				denied := denials()
				if alice.post(path, body, 403, "DENIED"); denials() == denied {
					s.t.Errorf("%s: the denial is not audited", audited)
				}
				s.want(nil, s.admin.CreateACLs(ctx, rights...))
				alice.post(path+"&dry_run=true", body, 200, effect)
				previewed := records()
				alice.post(path, body, 200, effect)
				if after := records(); previewed != before || after != before+1 {
					s.t.Errorf("%s: %d audit records, %d after the dry run, then %d", audited, before, previewed, after)
				}
				s.want(nil, s.admin.DeleteACLs(ctx, rights...))
			}
			topic := fmt.Sprint("ord", node)
			f("topics?", `{"topic":"`+topic+`","partitions":2}`, "with 2 partitions", "topic.create "+topic)
			f("topics/alter?", `{"topic":"`+topic+`","settings":{"retention.age":"24h"}}`, `"from":"7d","to":"1d"`, "topic.alter "+topic)
			f("delays/cancel?", s.web(node, "admin").schedule(), "Cancel the record", "delay.cancel orders")
			s.failOrders(2)
			f("dead-letters/discard?", `{"group":"pay"}`, `!"moved":0`, "dlq.discard pay")
			s.failOrders(2)
			f("dead-letters/redrive?", `{"group":"pay"}`, `"moved":2`, "dlq.redrive pay")
			f("records?topic=orders", `{}`, "Append 1 record", "http.append orders")
			f("group/seek?", `{"group":"pay","to":"end"}`, "skip 1.", "group.seek pay")
		}
	})
}

// TestActionsDoWhatTheyShowed lets records arrive between a dry run and its confirmation.
func TestActionsDoWhatTheyShowed(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		s.failOrders(2)
		discard := u.post("dead-letters/discard?dry_run=true", `{"group":"pay"}`, 200, `"moved":2`)["confirm"]
		seek := u.post("group/seek?dry_run=true", `{"group":"pay","to":"end"}`, 200, `"to":2`)["confirm"]
		s.failOrders(3)
		u.post("dead-letters/discard", string(discard), 200, `"moved":2`, `"unmatched":3`)
		u.post("dead-letters/discard", string(discard), 409, `"moved":0`, "No longer waiting: 2 letters")
		u.post("dead-letters/discard", `{"group":"pay","offsets":[]}`, 200, `"moved":0`)
		u.post("dead-letters/discard", `{"group":"pay","offset":1}`, 400, "unknown field")
		u.post("dead-letters/discard", `{"group":"pay","offsets":null}`, 400, "offsets is null")
		u.post("dead-letters/discard", `{"group":"pay","before":0,"Before":9}`, 400, "given twice")
		u.post("dead-letters/discard", `{"group":"none"}`, 404)
		u.post("group/seek", string(seek), 200, `"from":5,"to":2`)
		u.get("topic-groups?topic=orders", 200, `"name":"pay"`, `"lag":3,`)

		u.post("group/seek", `{"group":"pay","to":"-1h"}`, 200, `"to":0`)
		u.post("group/seek", `{"group":"pay","to":1799242831}`, 400, "@1799242831")
		u.post("group/seek", `{"group":"pay","offsets":[{"topic":"orders","offset":6}]}`, 400, "ends at offset 5")
		u.post("group/seek", `{"group":"pay","to":"9999-01-01"}`, 400, "in the future")
		u.post("group/seek", `{"group":"pay","to":-2}`, 200, `"from":0,"to":3`)
		u.post("group/seek", `{"group":"pay","offsets":[{"topic":"orders"}]}`, 400, "needs one offset")
		u.post("group/seek", `{"group":"pay","to":0,"partition":1}`, 404)
		u.post("group/seek", `{"group":"new","topic":"orders","to":"start"}`, 200, `"from":-1`)
		g, err := s.admin.NewGroupConsumer(client.GroupOptions{Group: "new", Topics: []string{"orders"}})
		s.want(nil, err)
		_, err = g.Poll(ctx)
		s.want(nil, err)
		u.post("group/seek?dry_run=true", `{"group":"new","to":"start"}`, 409, "GROUP_NOT_EMPTY")

		u.post("topics?dry_run=true", `{"topic":"orders"}`, 409, "TOPIC_EXISTS")
		u.post("topics", `{"topic":"a b"}`, 400, "INVALID_NAME")
		u.post("topics/alter", `{"topic":"orders","partitions":3,"settings":{"retention.bytes":1073741824}}`, 200, "Keys will map", "deleted for good")
		u.post("topics/alter", `{"topic":"orders","partitions":2,"unset":["retention.bytes"]}`, 400)
		u.post("topics/alter", `{"topic":"orders","unset":["retention.bytes"]}`, 200, `"from":"1GiB","to":"none"`, `"warnings":[]`)

		cancel := u.schedule()
		u.post("delays/cancel", cancel, 200)
		u.post("delays/cancel?dry_run=true", cancel, 404, "UNKNOWN_DELAY")
		u.post("delays/cancel", cancel, 404, "UNKNOWN_DELAY")
	})
}

// TestActionsRedriveOnce stops a broker in the middle of a redrive, and repeats the request.
func TestActionsRedriveOnce(t *testing.T) {
	testenv.Long(t)
	for victim := 1; victim <= 3; victim++ {
		withLogins(t, 3, func(ctx context.Context, s *secured) {
			s.failOrders(5)
			retries := wire.RetryTopic("pay", "orders")
			commits := func() (n float64) {
				for node := 1; node <= 3; node++ {
					n += s.web(node, "admin").requests(wire.APITxnOffsetCommit)
				}
				return n
			}
			s.Net.SetDelay(5 * time.Millisecond)
			before, first := commits(), s.web(1, "admin")
			var running sync.WaitGroup
			running.Go(func() { first.send("POST", "dead-letters/redrive", `{"group":"pay"}`) })
			s.Await("the redrive's transaction", func() bool { return commits() > before })
			s.Kill(victim)
			running.Wait()
			time.Sleep(3 * time.Second)
			u := s.web(victim%3+1, "admin")
			u.post("dead-letters/redrive", `{"group":"pay"}`, 200)
			u.post("dead-letters/redrive?dry_run=true", `{"group":"pay"}`, 200, `"moved":0`)
			if got := u.get("fetch?wait=5s&topic="+retries, 200)["records"]; bytes.Count(got, []byte(`"value":"v"`)) != 5 {
				s.t.Errorf("without node %d, five letters became %s", victim, got)
			}
		})
	}
}

func TestActionGuards(t *testing.T) {
	header := func(name, value string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, value) }
	}
	f := func(u webUser, edit func(*http.Request), status int, text string) {
		u.t.Helper()
		u.edit = edit
		u.post("topics?dry_run=true", `{"topic":"t"}`, status, text)
	}
	crossSite := func(u webUser) {
		f(u, header("Origin", "http://127.0.0.1:7480"), 200, "Create")
		f(u, header("Origin", "http://127.0.0.1:8080"), 403, "another site")
		f(u, header("Origin", "null"), 403, "another site")
		f(u, header("Sec-Fetch-Site", "same-site"), 403, "another site")
		f(u, header("Content-Type", "text/plain; application/json"), 400, "Content-Type")
		f(u, header("Content-Type", ""), 400, "Content-Type")
		f(u, func(r *http.Request) { r.Method = "OPTIONS" }, 405, "GET, HEAD, POST")
		f(u, func(r *http.Request) { r.Host = "rebound.example" }, 421, "localhost")
		u.get("group/seek", 405, "only POST")
	}
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		crossSite(s.web(1, "admin"))
		conn, err := s.dial(wire.Credentials{User: "admin", Password: canary})
		s.want(nil, err)
		s.want(wire.CodeUnsupported, conn.Do(ctx, &wire.ManageRequest{Action: manageapi.Relay}, &wire.ManageResponse{})) // only brokers name a caller
	})
	synctest.Test(t, func(t *testing.T) {
		open := func(setting string) webUser {
			c := testcluster.Start(t, 1, func(c *broker.Config, _ *broker.Env) { c.HTTPActions = cmp.Or(setting, c.HTTPActions) })
			synctest.Wait()
			return webUser{t: t, handler: c.Broker(1).HTTPHandler()}
		}
		f(open(""), nil, 403, "no logins")
		f(open("off"), nil, 403, "http-actions = off")
		dev := open("local")
		crossSite(dev)
		f(dev, func(r *http.Request) { arriveAt(r, "192.0.2.7") }, 403, "loopback")
		f(dev, func(r *http.Request) { r.Host, r.TLS = "rebound.example", new(tls.ConnectionState) }, 403, "loopback")
	})
}

func TestConsoleListsObeyACLs(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		admin, alice := s.web(2, "admin"), s.web(2, "alice")
		admin.schedule()
		s.failOrders(1)
		alice.get("delays", 200, "!orders")
		s.allow(wire.OpDescribe)
		alice.get("delays", 200, `"pending":1`, "!later")
		alice.get("topic-groups?topic=orders", 200, "!pay")
		admin.get("delays?topic=orders", 200, "later", `"incomplete":false`)
		admin.get("access?find=ali", 200, `"resource":"ord"`, "!admin")

		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Type: wire.ResourceCluster, Op: wire.OpDescribe}))
		alice.get("audit", 403)
		admin.get("audit?limit=1&find=denied", 200, `"action":"read"`, `"outcome":"denied"`, `"more":true`) // logins may follow it
		next := admin.get("audit?limit=1&find=user.create", 200, `"resource":"alice"`)["before"]
		admin.get("audit?before="+string(next), 200, "!alice", `"seq":1,`, `"more":false`)

		admin.edit = func(r *http.Request) { arriveAt(r, "192.0.2.7") } // http-records = local
		admin.get("delays", 200, "value_bytes", "!later")
		admin.get("fetch?topic=orders", 403, "http-records")
	})
}
