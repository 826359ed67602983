package broker_test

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
)

// A webUser sends HTTP requests to one broker, over loopback.
type webUser struct {
	t       *testing.T
	handler http.Handler
	name    string
	edit    func(*http.Request)
}

func (s *secured) web(node int, user string) webUser {
	return webUser{t: s.t, handler: broker.HTTPHandler(s.Broker(node)), name: user}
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
	o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "pay", Topics: []string{"orders"}, Range: client.Range{To: client.End()}}}
	s.want(nil, s.admin.Handle(s.t.Context(), o, func(context.Context, client.Delivery) error { return errors.New("no") }))
}

// ordersLeader returns the leader of orders and another broker.
func (s *secured) ordersLeader() (leader, other int) {
	leader = int(s.Broker(1).Image().Topic("orders").States[0].Leader)
	return leader, leader%3 + 1
}
