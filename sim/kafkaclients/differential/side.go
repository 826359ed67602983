package differential

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A side is the clients of one broker during one sequence.
type side struct {
	apis    map[int16]kmsg.ApiVersionsResponseApiKey // that Teralog advertises
	isKafka bool
	prefix  string        // of the sequence's names
	start   int64         // the earliest timestamp of a record, in Unix milliseconds
	grace   time.Duration // for a broker to do what no response confirms

	loginAddr string // for the restricted user
	loggedIn  bool
	grants    []granted

	client  conn // for the compared requests
	fetcher conn // for those of the fetch session
	checker conn // for those that only wait for a state, or clean up

	step     step
	observed []observation     // in this step
	aliases  map[string]string // the sequence's names for ids that the broker chose

	topics       map[string]*topic // the latest with each name
	producers    map[string]*producer
	members      map[string]*member
	session      fetchSession
	group        string // its type, state and size, such as "classic/Stable/2"
	assignor     string // of all members, since Kafka breaks a tie at random
	subscribed   string // the topics that a member named last
	resubscribed bool   // members have named different topics
	counter      int64  // makes values and timestamps distinct
	hasUsers     bool   // a step has named a user
}

// An observation is a response, or something that follows from responses.
type observation struct {
	label string
	api   *apiVersion // of a response
	value *node
}

type apiVersion struct{ key, version int16 }

// A stepFailure ends a step by a panic, and becomes its last observation.
type stepFailure struct{ observation }

func (s *side) fail(label string, why any) {
	panic(stepFailure{observation{label: label, value: leaf(why)}})
}

func (s *side) take(next step) (observed []observation) {
	s.step, s.observed = next, nil
	s.hasUsers = s.hasUsers || next.action.values("user") != nil
	defer func() {
		switch p := recover().(type) {
		case nil:
		case stepFailure:
			s.observed = append(s.observed, p.observation)
		default:
			panic(p)
		}
		observed = s.observed
	}()
	next.action.run(s)
	return
}

func (s *side) arg(name string) string { return s.step.arg(name) }

func (s *side) is(name, value string) bool { return s.arg(name) == value }

func (s *side) flag(name string) bool { return s.is(name, "yes") }

func (s *side) number(name string) int32 { return s.step.number(name) }

// attempts returns how often the step sends its request.
func (s *side) attempts() int {
	if s.flag("retry") {
		return 2
	}
	return 1
}

// errs reports whether the step has a mistake.
func (s *side) errs(mistake string) bool { return s.step.args["mistake"] == mistake }

// unless returns right, or wrong if the step has the mistake.
func unless[T any](s *side, right T, mistake string, wrong T) T {
	if s.errs(mistake) {
		return wrong
	}
	return right
}

// repeated returns a list of one element, or with the mistake "twice" of two.
func repeated[T any](s *side, element T) []T {
	return slices.Repeat([]T{element}, unless(s, 1, "twice", 2))
}

// version returns the step's version, or the nearest one that an API has.
func (s *side) version(key kmsg.Key) int16 {
	api := s.apis[key.Int16()]
	if s.step.version == highestVersion {
		return api.MaxVersion
	}
	return min(max(s.step.version, api.MinVersion), api.MaxVersion)
}

func (s *side) observe(label string, value any) {
	s.observed = append(s.observed, observation{label: label, value: s.describe(value)})
}

func (s *side) observeResponse(resp kmsg.Response) *node {
	o := responseTo(resp, s.describe(resp))
	s.observed = append(s.observed, o)
	return o.value
}

type message interface {
	Key() int16
	GetVersion() int16
}

func responseTo(m message, value *node) observation {
	label := fmt.Sprintf("%s v%d", kmsg.NameForKey(m.Key()), m.GetVersion())
	return observation{label, &apiVersion{m.Key(), m.GetVersion()}, value}
}

// transient lists the errors after which every client repeats its request.
var transient = []string{
	kerr.CoordinatorLoadInProgress.Message, kerr.CoordinatorNotAvailable.Message, kerr.NotCoordinator.Message,
	kerr.ConcurrentTransactions.Message, kerr.NotLeaderForPartition.Message,
}

// exchange sends a request whose version is set, and repeats it after a transient error.
func (s *side) exchange(c *conn, req kmsg.Request) kmsg.Response {
	if c == &s.client {
		req = s.withUnknown(req)
	}
	for pause := time.Millisecond; ; pause *= 2 {
		resp, err := c.roundTrip(req)
		if err != nil {
			panic(stepFailure{responseTo(req, leaf(err))})
		}
		if pause > 2*time.Second || !s.describe(resp).hasCode(transient) {
			s.moveUnknownLast(resp)
			return resp
		}
		time.Sleep(pause)
	}
}

// ask sends a request in the step's version. The caller observes the response.
func ask[R kmsg.Response](s *side, req kmsg.Request) R {
	req.SetVersion(s.version(kmsg.Key(req.Key())))
	return s.exchange(&s.client, req).(R)
}

// call sends a request in the step's version, and observes the response.
func call[R kmsg.Response](s *side, req kmsg.Request) R {
	resp := ask[R](s, req)
	s.observeResponse(resp)
	return resp
}

// send is call for a caller that does not need the response.
func (s *side) send(req kmsg.Request) { call[kmsg.Response](s, req) }

// check sends a request in the highest version, and does not observe the response.
func check[R kmsg.Response](s *side, req kmsg.Request) R {
	req.SetVersion(s.apis[req.Key()].MaxVersion)
	return s.exchange(&s.checker, req).(R)
}

func (s *side) await(what string, done func() bool) {
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !done(); pause = min(2*pause, 100*time.Millisecond) {
		if time.Now().After(deadline) {
			s.fail(what, "never")
		}
		time.Sleep(pause)
	}
}

// awaitMetadata returns once the broker has applied the controller's changes so far.
// Teralog does that before it responds. Kafka shows a change before it has acted on
// it, so this takes two further changes.
func (s *side) awaitMetadata() {
	if !s.isKafka {
		return
	}
	entity := []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new(s.barrierName())}}
	filter := []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "client-id", Match: entity[0].Name}}
	for _, remove := range []bool{false, true} {
		ops := []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e9, Remove: remove}}
		check[kmsg.Response](s, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: entity, Ops: ops}}})
		s.await("metadata", func() bool {
			resp := check[*kmsg.DescribeClientQuotasResponse](s, &kmsg.DescribeClientQuotasRequest{Components: filter})
			return (len(resp.Entries) == 0) == remove
		})
	}
}

func (s *side) barrierName() string { return s.prefix + "barrier" }

// change sends a request to the controller, and waits until the broker has applied it.
func (s *side) change(req kmsg.Request) {
	s.send(req)
	s.awaitMetadata()
}

// cleanUp removes what would slow the broker down in a long run.
func (s *side) cleanUp() {
	for _, f := range []func(*side){endFetchSession, removeMembers, removeSecurity, removeTopics, removeAccess} {
		s.take(step{action: &action{run: f}, version: highestVersion})
	}
	s.client.close()
	s.fetcher.close()
	s.checker.close()
}
