package differential

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Comparison runs sequences against two brokers. Its methods may be called concurrently.
type Comparison struct {
	kafka, teralog Listeners
	apis           map[int16]kmsg.ApiVersionsResponseApiKey
	id             string
	runs           atomic.Int64

	mu    sync.Mutex
	stats Stats
	sent  map[apiVersion]bool
}

// Stats counts the work of a Comparison.
type Stats struct {
	Sequences, Steps int
	CutShort         int      // sequences that an allowed difference ended
	Unrepeatable     []string // differences that did not recur
}

// Listeners are the ways into one side of a comparison.
type Listeners struct {
	Open string // the address of a broker that allows everything without a login
	// Sequences with LogIn use a broker that enforces ACLs, which may be another one.
	Superuser Endpoint
	Users     string // its address for SCRAM logins
}

// New returns once the brokers have loaded their coordinators.
func New(kafka, teralog Listeners) (*Comparison, error) {
	c := &Comparison{
		kafka: kafka, teralog: teralog, id: strconv.FormatInt(time.Now().UnixMilli(), 36),
		apis: map[int16]kmsg.ApiVersionsResponseApiKey{}, sent: map[apiVersion]bool{},
	}
	first := conn{Endpoint: Endpoint{Addr: teralog.Open}}
	defer first.close()
	resp, err := first.roundTrip(new(kmsg.ApiVersionsRequest))
	if err != nil {
		return nil, fmt.Errorf("ask %s for its versions: %w", teralog.Open, err)
	}
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		c.apis[api.ApiKey] = api
	}
	c.run(mustParse(warmUp), slowGrace)
	c.run(mustParse(warmUp+"; LogIn"), slowGrace)
	return c, nil
}

// warmUp has the brokers create and load the topics of their coordinators.
const warmUp = "FindCoordinator; FindCoordinator type=txn; InitProducerID; " + shareGroup + "ShareFetch"

func (c *Comparison) apiOf(a *action) (kmsg.ApiVersionsResponseApiKey, bool) {
	for key, api := range c.apis {
		if kmsg.NameForKey(key) == strings.Replace(a.name, "TxnProduce", "Produce", 1) {
			return api, true
		}
	}
	return kmsg.ApiVersionsResponseApiKey{}, false
}

// A Difference is a field in which the brokers' responses to a step differ.
type Difference struct {
	index       int    // of the step
	context     string // the step and, in brackets, Kafka's state before it
	field       string // the observation's label and the path in it
	kafka, ours string
}

func (d Difference) String() string {
	return fmt.Sprintf("%s\n\t%s\n\t\tKafka:   %.600s\n\t\tTeralog: %.600s", d.context, d.field, d.kafka, d.ours)
}

// A result is the outcome of one run of a sequence.
type result struct {
	unlisted []Difference // of the first step that has any
	allowed  map[*allowance]bool
	steps    int
}

// The values of side.grace in a first run and in a repetition.
const (
	fastGrace = 15 * time.Millisecond
	slowGrace = 250 * time.Millisecond
)

// recordAge is how far in the past the timestamps of records begin.
const recordAge = 30 * time.Minute

func (c *Comparison) newSides(restricted bool, grace time.Duration) (kafka, ours *side) {
	prefix, start := fmt.Sprintf("seq%s-%07d-", c.id, c.runs.Add(1)), time.Now().Add(-recordAge).UnixMilli()
	newSide := func(l Listeners) *side {
		idle := conn{Endpoint: Endpoint{Addr: l.Open}, clientID: "client"}
		if restricted {
			idle.Endpoint = l.Superuser
		}
		return &side{
			apis: c.apis, isKafka: l == c.kafka, prefix: prefix, start: start, grace: grace, loginAddr: l.Users,
			client: idle, fetcher: idle, checker: idle,
			aliases: map[string]string{}, topics: map[string]*topic{}, producers: map[string]*producer{}, members: map[string]*member{},
		}
	}
	return newSide(c.kafka), newSide(c.teralog)
}

func (c *Comparison) run(q Sequence, grace time.Duration) result {
	kafka, ours := c.newSides(q.restricted(), grace)
	defer together(kafka.cleanUp, ours.cleanUp)
	r := result{allowed: map[*allowance]bool{}}
	for i, next := range q {
		context := fmt.Sprintf("%s [%s]", next, kafka.state(next))
		var want, got []observation
		together(func() { want = kafka.take(next) }, func() { got = ours.take(next) })
		c.noteSent(got)
		r.steps++
		diverged := false
		for n := 0; n < max(len(want), len(got)) && !diverged && r.unlisted == nil; n++ {
			label, a, b := pair(want, got, n)
			compare(label, a, b, func(field, kafka, ours string) {
				d := Difference{i, context, field, kafka, ours}
				if entry := allowanceFor(d); entry != nil {
					r.allowed[entry] = true
					diverged = diverged || entry.diverges
				} else {
					r.unlisted = append(r.unlisted, d)
				}
			})
		}
		if diverged || r.unlisted != nil {
			break
		}
		if grace == slowGrace {
			time.Sleep(grace / 5)
		}
	}
	return r
}

// pair returns the nth observations of two sides. If their labels differ, those are the values.
func pair(kafka, ours []observation, n int) (label string, _, _ *node) {
	at := func(all []observation) observation {
		if n < len(all) {
			return all[n]
		}
		return observation{label: "nothing"}
	}
	a, b := at(kafka), at(ours)
	if a.label != b.label {
		return "Observation", leaf(a.label + " " + a.value.String()), leaf(b.label + " " + b.value.String())
	}
	return a.label, a.value, b.value
}

func together(f, g func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	g()
	wg.Wait()
}

func (c *Comparison) noteSent(observed []observation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range observed {
		if o.api != nil {
			c.sent[*o.api] = true
		}
	}
}

// repetitions is how often a difference must recur. Besides its timing, some of Kafka's
// errors depend on the requests of other sequences that it verifies at the same moment.
const repetitions = 2

// Check runs a sequence, and returns the differences that allowed.go does not list.
func (c *Comparison) Check(q Sequence) []Difference {
	first := c.run(q, fastGrace)
	r := first
	for i := 0; i < repetitions && r.unlisted != nil; i++ {
		r = c.run(q, slowGrace)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Sequences++
	c.stats.Steps += r.steps
	switch {
	case r.unlisted != nil:
		return r.unlisted
	case first.unlisted != nil:
		c.stats.Unrepeatable = append(c.stats.Unrepeatable, first.unlisted[0].String())
	case r.steps < len(q):
		c.stats.CutShort++
	}
	return nil
}

// Stats returns the counts so far.
func (c *Comparison) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// Uncovered lists the advertised versions of APIs whose responses have not been compared.
func (c *Comparison) Uncovered() (missing []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(c.apis)) {
		for v := c.apis[key].MinVersion; v <= c.apis[key].MaxVersion; v++ {
			if !c.sent[apiVersion{key, v}] {
				missing = append(missing, fmt.Sprintf("%s v%d", kmsg.NameForKey(key), v))
			}
		}
	}
	return missing
}
