package integration

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A layout says which node gets a request, and which ones lead and coordinate its subject.
// The leader and the coordinator differ, so their messages to each other cross versions.
type layout struct{ via, leader, coordinator wire.NodeID }

var layouts = []layout{
	{newNode, newNode, oldNode}, {newNode, oldNode, newNode},
	{oldNode, newNode, oldNode}, {oldNode, oldNode, newNode},
}

// A sending is one request of operationCases in one layout.
type sending struct {
	op      string
	request int
	route   string
	layout
}

// An outcome has the codes of a response, which are compared, and its text.
type outcome struct{ codes, text string }

// TestEveryOperationHalfwayThroughAnUpgrade sends every request of operationCases to an old and a new
// broker, under an old and a new controller. Each must end as it does before the first restart or
// after the last one.
func TestEveryOperationHalfwayThroughAnUpgrade(t *testing.T) {
	r := startRelease(t, 3)
	before := r.sendEverything()
	halfway := map[string]map[sending]outcome{}
	r.stopHalfway(func(stage string) { halfway[stage] = r.sendEverything() })
	r.restart(oldNode, r.current)
	after := r.sendEverything()

	for stage, outcomes := range halfway {
		sent := map[string]bool{}
		for s, got := range outcomes {
			sent[fmt.Sprint(s.op, s.via)] = true
			if s.op == "cluster.upgrade" && strings.Contains(got.text, "upgrade its binary first") {
				continue // the one operation that must wait for the last restart
			}
			if got.codes != before[s].codes && got.codes != after[s].codes {
				t.Errorf("%s, %+v: got %q, want %q as before or %q as after the upgrade: %.400s",
					stage, s, got.codes, before[s].codes, after[s].codes, got.text)
			}
		}
		for _, op := range ops.Table {
			if !sent[fmt.Sprint(op.Name, oldNode)] || !sent[fmt.Sprint(op.Name, newNode)] {
				t.Errorf("%s: %s was not sent to both versions", stage, op.Name)
			}
		}
	}
}

// A webProxy passes requests to a broker's HTTP port.
type webProxy struct {
	addr   string
	status int // of the last response
}

func (p *webProxy) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	req.URL.Host, req.RequestURI, p.status = p.addr, "", 0
	resp, err := new(http.Transport).RoundTrip(req)
	if err != nil {
		fmt.Fprint(w, err)
		return
	}
	defer resp.Body.Close()
	p.status = resp.StatusCode
	w.WriteHeader(resp.StatusCode)
	io.Copy(w, resp.Body)
}

// connect logs the superuser in to each listener of a node.
func (r *upgradeRig) connect(via wire.NodeID) *actor {
	n := r.node(via)
	a := &actor{secured: &secured{t: r.t, admin: r.admin}, name: superuser.User, http: &webProxy{addr: n.http}, mayBeCut: true}
	var err error
	a.native, err = rpc.Dial(r.ctx, &net.Dialer{}, n.listen, rpc.DialOptions{Credentials: superuser})
	r.ok(err)
	a.kafka, err = net.Dial("tcp", n.kafka)
	r.ok(err)
	a.logInToKafka()
	return a
}

func (a *actor) disconnect() {
	a.native.Close()
	a.kafka.Close()
}

// newSubject returns a subject in a layout. Its delayed records are placed only if that matters.
func (r *upgradeRig) newSubject(l layout, root *actor, withDelays bool) *subject {
	name := r.newName(l.coordinator)
	x := &subject{root: root, name: name, producer: wire.TxnProducer{TxnID: name}}
	if withDelays {
		x.id = r.createTarget(name, l.leader, l.coordinator)
	} else {
		x.id = r.createTopic(name, l.leader)
	}
	return x
}

func (r *upgradeRig) sendEverything() map[sending]outcome {
	outcomes := map[sending]outcome{}
	for _, l := range layouts {
		r.sendInLayout(l, outcomes)
		topics, err := r.admin.ListTopics(r.ctx)
		r.ok(err)
		for _, t := range topics {
			if t.ID >= wire.FirstUserTopic {
				r.ok(r.admin.DeleteTopic(r.ctx, t.ID))
			}
		}
	}
	return outcomes
}

func (r *upgradeRig) sendInLayout(l layout, outcomes map[sending]outcome) {
	root, a := r.connect(l.coordinator), r.connect(l.via)
	defer root.disconnect()
	defer func() { a.disconnect() }()
	shared := r.newSubject(l, root, true)
	shared.commit()
	shared.schedule()
	for _, op := range ops.Table {
		c := operationCases(shared)[op.Name]
		for i, request := range c.requests {
			if op.Audit != "" && !c.noChange {
				x := r.newSubject(l, root, strings.Contains(op.Name, "delay"))
				if c.prepare != nil {
					c.prepare(x)
				}
				request = operationCases(x)[op.Name].requests[i]
			}
			s := sending{op.Name, i, routeOf(request), l}
			if request = r.harmless(request, c); request != nil {
				outcomes[s] = a.outcomeOf(request)
			}
		}
		if op.Name == "login" { // a second login ends the connection
			a.disconnect()
			a = r.connect(l.via)
		}
	}
}

// harmless adapts a request to real processes, or returns nil. The cases count on a lone broker
// to refuse changes of the cluster, so those are only validated, which Kafka's requests cannot ask for.
func (r *upgradeRig) harmless(request any, c operationCase) any {
	switch req := request.(type) {
	case *wire.AlterClusterRequest:
		req.ValidateOnly = c.noChange
	case *wire.CheckMirrorRequest:
		req.Spec.Source = []string{r.node(1).listen}
	case kafkaRequest:
		if c.noChange {
			return nil
		}
	case httpRequest:
		if req.target == "/debug/pprof/profile" || req.target == "/debug/pprof/trace" {
			return viaGet(req.target + "?seconds=1")
		}
	}
	return request
}

var (
	// responseCodes finds the results, and the signs of a partial one, in the text of a response.
	responseCodes = regexp.MustCompile(`^[A-Z_]{4,}\b|Code:[A-Z_]+|"Code":-?\d+|"code":"\w+"|"incomplete":true|"missing_nodes":\[\d`)
	// passingCodes say that a broker is not ready yet.
	passingCodes = regexp.MustCompile(`LOADING|OFFSET_NOT_AVAILABLE|"Code":(14|51|78)\b`)
)

// outcomeOf sends a request until its result is a lasting one.
func (a *actor) outcomeOf(request any) (o outcome) {
	for range 100 {
		_, o.text = a.send(request)
		codes := responseCodes.FindAllString(o.text, -1)
		if _, isHTTP := request.(httpRequest); isHTTP {
			codes = append(codes, fmt.Sprint(a.http.(*webProxy).status))
		}
		slices.Sort(codes)
		if o.codes = strings.Join(slices.Compact(codes), " "); !passingCodes.MatchString(o.codes) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return o
}
