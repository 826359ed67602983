package integration

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A kafkaRequest is sent in the newest version that names topics.
type kafkaRequest struct {
	key       protocol.Key
	req, resp any
}

func viaKafka[Response any](key protocol.Key, req any) kafkaRequest {
	return kafkaRequest{key, req, new(Response)}
}

// An httpRequest is a POST if it has a body.
type httpRequest struct{ target, body string }

func viaGet(target string) httpRequest { return httpRequest{target: target} }

func (r httpRequest) pattern() string {
	path, _, _ := strings.Cut(r.target, "?")
	if r.body != "" {
		return "POST " + path
	}
	return path
}

// An actor is a user with a connection to each listener.
type actor struct {
	*secured
	name   string
	native *rpc.Conn
	kafka  net.Conn
	http   http.Handler

	mayBeCut bool // a closed connection counts as an empty response
}

var kafkaDenial = regexp.MustCompile(`"Code":(29|30|31|53)\b`)

// send returns the verdict on a request of any listener, and the response as text.
func (a *actor) send(request any) (denied bool, response string) {
	switch r := request.(type) {
	case kafkaRequest:
		a.callKafka(r)
		text, _ := json.Marshal(r.resp)
		return kafkaDenial.Match(text), string(text)
	case httpRequest:
		req := httptest.NewRequest("GET", "http://127.0.0.1"+r.target, strings.NewReader(r.body))
		w := httptest.NewRecorder()
		if r.body != "" {
			req.Method = "POST"
		}
		arriveAt(req, "127.0.0.1")
		req.Header.Set("Content-Type", "application/json")
		req.SetBasicAuth(a.name, canary)
		a.http.ServeHTTP(w, req)
		return w.Code == http.StatusForbidden, w.Body.String()
	}
	req := request.(wire.Message)
	resp := peer.NewResponse(req.API())
	frame, err := a.native.DoBuf(a.t.Context(), req, resp)
	if frame != nil {
		defer frame.Release()
	}
	if _, responded := errors.AsType[*wire.Error](err); err != nil && !responded && !a.mayBeCut {
		a.t.Fatalf("%v: %v", req.API(), err)
	}
	response = fmt.Sprintf("%v, %+v", err, resp)
	if packed, ok := resp.(*wire.MirrorFetchResponse); ok && err == nil {
		results, buf, err := packed.Unpack()
		response = fmt.Sprintf("%v, %+v", err, results)
		if buf != nil {
			buf.Release()
		}
	}
	return errors.Is(err, wire.CodeDenied) || strings.Contains(response, "Code:DENIED"), response
}

func (a *actor) callKafka(r kafkaRequest) {
	byName := map[protocol.Key]int16{protocol.Fetch: 12, protocol.OffsetCommit: 9, protocol.OffsetFetch: 7}
	h := protocol.Header{Key: r.key, ClientID: "adminclient-1"}
	h.Version = cmp.Or(byName[r.key], protocol.APIs[r.key].MaxVersion)
	var e protocol.Encoder
	e.Request(h, r.req)
	a.kafka.Write(e.Bytes) // the next read reports a failure
	var size uint32
	reflect.ValueOf(r.resp).Elem().SetZero()
	if err := binary.Read(a.kafka, binary.BigEndian, &size); err != nil && a.mayBeCut {
		return
	} else if err != nil {
		a.t.Fatalf("%s: %v", r.key.Name(), err)
	}
	frame, headerBytes := make([]byte, size), 4
	_, err := io.ReadFull(a.kafka, frame)
	if h.Format().Flexible && h.Key != protocol.APIVersions {
		headerBytes++
	}
	a.want(nil, cmp.Or(err, protocol.Decode(frame[headerBytes:], r.resp, h.Format())))
}

// logInToKafka runs SCRAM-SHA-256.
func (a *actor) logInToKafka() {
	step := func(token string) string {
		var resp protocol.SASLAuthenticateResponse
		req := &protocol.SASLAuthenticateRequest{Token: []byte(token)}
		a.callKafka(kafkaRequest{protocol.SASLAuthenticate, req, &resp})
		return string(resp.Token)
	}
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	a.callKafka(saslHandshake())
	first := "n=" + a.name + ",r=0123456789abcdef"
	challenge := step("n,," + first)
	fields := strings.Split(challenge, ",")
	salt, _ := base64.StdEncoding.DecodeString(fields[1][2:])
	iterations, _ := strconv.Atoi(fields[2][2:])
	salted, _ := pbkdf2.Key(sha256.New, canary, salt, iterations, sha256.Size)
	final, key := "c=biws,"+fields[0], mac(salted, "Client Key")
	stored := sha256.Sum256(key)
	subtle.XORBytes(key, key, mac(stored[:], first+","+challenge+","+final))
	step(final + ",p=" + base64.StdEncoding.EncodeToString(key))
}

func saslHandshake() kafkaRequest {
	req := &protocol.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"}
	return viaKafka[protocol.SASLHandshakeResponse](protocol.SASLHandshake, req)
}

// A matrix runs the operations on one broker.
type matrix struct {
	*secured
	root, user *actor
	rules      []wire.ACL  // of user
	audited    wire.Offset // the trail has been read up to here
	subjects   int
}

// userWith gives the ordinary user just these rules. Its connections stay open.
func (m *matrix) userWith(rules []wire.ACL) *actor {
	for i := range rules {
		rules[i].Principal = m.user.name
	}
	req := &wire.AlterACLsRequest{Add: rules, Remove: m.rules}
	m.want(nil, m.root.native.Do(m.t.Context(), req, new(wire.AlterACLsResponse)))
	m.rules = rules
	return m.user
}

func (m *matrix) connect(name string) *actor {
	a := &actor{secured: m.secured, name: name, http: m.Broker(1).HTTPHandler()}
	var err error
	a.native, err = m.dial(wire.Credentials{User: a.name, Password: canary})
	m.want(nil, err)
	a.kafka, err = m.Net.DialContext(m.t.Context(), "tcp", "node1:9092")
	m.want(nil, err)
	m.t.Cleanup(func() { a.kafka.Close() })
	a.logInToKafka()
	return a
}

// allowances returns ACLs that give the rights on every resource.
func allowances(r ops.Rights) (all []wire.ACL) {
	if r.Cluster != 0 {
		all = append(all, wire.ACL{Type: wire.ResourceCluster, Op: r.Cluster})
	}
	for _, kind := range []wire.ResourceType{wire.ResourceTxnID, wire.ResourceGroup, wire.ResourceTopic} {
		if op := r.On(kind); op != 0 {
			all = append(all, wire.ACL{Type: kind, Name: wire.Wildcard, Op: op})
		}
	}
	return all
}

// newRecords returns what the audit trail has gained for a user.
func (m *matrix) newRecords(a *actor) (records []wire.AuditRecord) {
	time.Sleep(1100 * time.Millisecond) // denials are written once a second
	var resp wire.ReadAuditResponse
	m.want(nil, m.root.native.Do(m.t.Context(), &wire.ReadAuditRequest{From: m.audited}, &resp))
	m.audited = resp.Next
	for line := range bytes.Lines(resp.Lines) {
		var r wire.AuditRecord
		m.want(nil, json.Unmarshal(line, &r))
		if r.Principal == a.name && (r.Action != "login" || r.Outcome != "ok") { // HTTP's may be recorded late
			records = append(records, r)
		}
	}
	return records
}

// wantDenials sends a request once for each of its rights, as a user who has all but that one.
func (m *matrix) wantDenials(op *ops.Operation, c operationCase, request any) {
	for _, lacks := range allowances(op.Needs) {
		rules := allowances(ops.Rights{Cluster: wire.OpAll, TxnID: wire.OpAll, Group: wire.OpAll, Topic: wire.OpAll})
		lacks.Deny = true
		if !op.Superuser {
			rules = append(rules, lacks)
		}
		for _, other := range c.instead {
			other.Deny = true
			rules = append(rules, other)
		}
		a, want := m.userWith(rules), fmt.Sprintf("denied %v %v", lacks.Op, lacks.Type)
		denied, response := a.send(request)
		var got []string
		for _, r := range m.newRecords(a) {
			got = append(got, fmt.Sprintf("%s %s %s", r.Outcome, r.Action, r.ResourceType))
		}
		if !denied || !slices.Equal(slices.Compact(got), []string{want}) {
			m.t.Errorf("%s by %s: got %.200s and the records %q; want a denial and %q",
				op.Name, routeOf(request), response, got, want)
		}
	}
}

var subjectNames = regexp.MustCompile(`subject\d+|id=\d+|\w+-0-\w+-\w+$`)

// wantAllowed sends a request with just its rights, and returns its audit record as text.
func (m *matrix) wantAllowed(op *ops.Operation, c operationCase, request any) (record string) {
	a := m.root
	if !op.Superuser {
		a = m.userWith(append(allowances(op.Needs), c.also...))
	}
	denied, response := a.send(request)
	var got, want []string
	for _, r := range m.newRecords(a) {
		if r.Action == op.Audit {
			record = fmt.Sprintln(r.Outcome, r.Action, r.ResourceType, r.Resource, r.Detail)
		}
		if !slices.Contains(c.steps, r.Action) {
			got = append(got, r.Action)
		}
	}
	if op.Audit != "" && !c.noChange {
		want = []string{op.Audit}
	}
	if denied || !slices.Equal(slices.Compact(got), want) {
		m.t.Errorf("%s by %s: got %.200s and the records %q; want no denial and %q",
			op.Name, routeOf(request), response, got, want)
	}
	return subjectNames.ReplaceAllString(strings.TrimSpace(record), "X")
}

func routeOf(request any) string {
	switch r := request.(type) {
	case kafkaRequest:
		return "Kafka " + r.key.Name()
	case httpRequest:
		return r.pattern()
	}
	if op, err := ops.ForRequest(request.(wire.Message)); err == nil {
		return "native " + op.Name
	}
	return "no route"
}

// run sends each request of an operation, with a new subject if it changes something.
func (m *matrix) run(op *ops.Operation, shared *subject) {
	var records []string
	c := operationCases(shared)[op.Name]
	for i, request := range c.requests {
		if op.Audit != "" && !c.noChange {
			x := m.newSubject()
			if c.prepare != nil {
				c.prepare(x)
			}
			request = operationCases(x)[op.Name].requests[i]
		}
		m.wantDenials(op, c, request)
		// The profiler and the tracer belong to the process, and cannot run on a fake clock.
		if route := routeOf(request); route != "/debug/pprof/profile" && route != "/debug/pprof/trace" {
			records = append(records, m.wantAllowed(op, c, request))
		}
	}
	if records = slices.Compact(records); len(records) != 1 {
		m.t.Errorf("%s: the listeners write different records: %q", op.Name, records)
	}
}

// TestEveryOperationOnEveryListener compares verdicts and audit records with the table, and
// between the listeners. The generated table in rights.md shows any change of the rows.
func TestEveryOperationOnEveryListener(t *testing.T) {
	testenv.Medium(t)
	withLogins(t, 1, func(_ context.Context, s *secured) {
		m := &matrix{secured: s}
		m.root, m.user = m.connect("admin"), m.connect("alice")
		shared := m.newSubject()
		shared.commit()
		shared.schedule()
		for _, op := range ops.Table {
			m.run(op, shared)
			if op.Name == "login" { // a second login ends the connection
				m.user = m.connect("alice")
			}
		}
	}, func(c *broker.Config, _ *broker.Env) {
		c.KafkaListen, c.HTTP, c.HTTPPprof = "node1:9092", "127.0.0.1:0", true
	})
}

// A listener's route without a row fails TestSecurityRulesAreComplete, or
// TestEveryAPIHasAnAccessRule in package kafka. The native routes come from the rows.
func TestEveryOperationHasItsCases(t *testing.T) {
	cases := operationCases(&subject{id: wire.FirstUserTopic})
	if len(cases) != len(ops.Table) {
		t.Errorf("got %d cases for %d rows", len(cases), len(ops.Table))
	}
	for _, op := range ops.Table {
		got, want := []string{}, slices.Clone(op.HTTP)
		for _, key := range op.Kafka {
			want = append(want, "Kafka "+key.Name())
		}
		if _, ok := op.API(); ok {
			want = append(want, "native "+op.Name)
		}
		for _, request := range cases[op.Name].requests {
			got = append(got, routeOf(request))
		}
		slices.Sort(got)
		slices.Sort(want)
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: got cases for %q, want %q", op.Name, got, want)
		}
	}
}
