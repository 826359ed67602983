package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A webUser sends HTTP requests to one broker, over loopback.
type webUser struct {
	t       *testing.T
	handler http.Handler
	name    string
	edit    func(*http.Request)
}

func (s *secured) web(node int, user string) webUser {
	return webUser{t: s.t, handler: s.Broker(node).HTTPHandler(), name: user}
}

func arriveAt(r *http.Request, ip string) {
	*r = *r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(ip)}))
}

func (u webUser) send(method, path, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "http://127.0.0.1:7480/api/"+path, strings.NewReader(body)), httptest.NewRecorder()
	arriveAt(r, "127.0.0.1")
	r.Header.Set("Content-Type", "application/json")
	if u.name != "" {
		r.SetBasicAuth(u.name, canary)
	}
	if u.edit != nil {
		u.edit(r)
	}
	u.handler.ServeHTTP(w, r)
	return w
}

// expect checks the status, and that the response has each text, or lacks one that follows a "!".
func (u webUser) expect(method, path, body string, status int, texts []string) (keys map[string]json.RawMessage) {
	u.t.Helper()
	w := u.send(method, path, body)
	ok := w.Code == status
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		ok = ok && strings.Contains(w.Body.String(), text) != absent
	}
	if !ok {
		u.t.Errorf("%s %s %.200s:\ngot  %d %.900s\nwant %d %s", method, path, body, w.Code, w.Body, status, texts)
	}
	json.Unmarshal(w.Body.Bytes(), &keys) // nil unless it is an object
	return keys
}

func (u webUser) get(path string, status int, texts ...string) map[string]json.RawMessage {
	u.t.Helper()
	return u.expect("GET", path, "", status, texts)
}

func (u webUser) post(path, body string, status int, texts ...string) map[string]json.RawMessage {
	u.t.Helper()
	return u.expect("POST", path, body, status, texts)
}

// schedule delays a record for orders, and returns the body that cancels it.
func (u webUser) schedule() string {
	var records []map[string]any
	if err := json.Unmarshal(u.post("records?topic=orders&delay=1h", `{"key":"later"}`, 200)["records"], &records); err != nil {
		u.t.Fatal(err)
	}
	return fmt.Sprintf(`{"id":%q}`, records[0]["delay_id"])
}

// failOrders adds n records to orders, which become dead letters of the group pay.
func (s *secured) failOrders(n int) {
	s.want(nil, s.produce(s.admin, n))
	o := client.HandlerOptions{Group: "pay", Topics: []string{"orders"}, Range: client.Range{To: client.End()}}
	s.want(nil, s.admin.Handle(s.t.Context(), o, func(context.Context, client.Delivery) error { return errors.New("no") }))
}

// ordersLeader returns the leader of orders and another broker.
func (s *secured) ordersLeader() (leader, other int) {
	leader = int(s.Broker(1).Image().Topic("orders").States[0].Leader)
	return leader, leader%3 + 1
}

// anonymous is the user of a broker without logins.
func anonymous(t *testing.T, b *broker.Broker) webUser {
	return webUser{t: t, handler: b.HTTPHandler()}
}

// sample returns the value of one series of the broker's metrics.
func (u webUser) sample(name, labels string) (value float64, found bool) {
	u.t.Helper()
	u.edit = func(r *http.Request) { r.URL.Path = "/metrics" }
	w := u.send("GET", "", "")
	if w.Code != http.StatusOK {
		u.t.Fatalf("/metrics: %d %s", w.Code, w.Body)
	}
	if labels != "" {
		name += "{" + labels + "}"
	}
	_, rest, _ := strings.Cut(w.Body.String(), "\n"+name+" ")
	_, err := fmt.Sscan(rest, &value)
	return value, err == nil
}

// metric is sample for a series that must exist.
func (u webUser) metric(name, labels string) float64 {
	u.t.Helper()
	value, found := u.sample(name, labels)
	if !found {
		u.t.Fatalf("there is no metric %s{%s}", name, labels)
	}
	return value
}

// requests counts the requests of one API that the broker has received.
func (u webUser) requests(api wire.API) float64 {
	n, _ := u.sample("teralog_requests_total", fmt.Sprintf("api=%q", api)) // absent while it is 0
	return n
}
