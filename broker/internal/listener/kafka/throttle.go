package kafka

import (
	"errors"
	"reflect"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
)

// As in Kafka, a request over its quota is served, its response carries the
// throttle time, and the connection is then left unread. Delaying the request
// itself would make the client time out and send it a second time.
const (
	// maxDebt is the debt from which records are refused. Without it, a client
	// could escape its quota by connecting anew for each request.
	maxDebt = 5 * time.Minute
	// nativeHeadStart lets native clients, which are refused during a debt, share
	// a quota with Kafka clients. The quota's burst makes up for the delay.
	nativeHeadStart = 20 * time.Millisecond

	minProbedPause = 100 * time.Millisecond
	maxProbeWait   = 200 * time.Millisecond // for the reset, which takes a round trip
)

var errBadProbe = errors.New("the response is too long for the length byte that was sent ahead")

// throttling is a connection's state under quotas.
type throttling struct {
	refusal error         // for the records of the current request; see maxDebt
	until   time.Time     // end of the announced pause; zero: none
	paused  time.Duration // before the current request
}

// A responder charges requests to their quotas, and sends responses with their throttle times.
type responder struct {
	*request
	out       frameWriter
	quota     throttling
	admission *admission.Controller
}

func (rs *responder) traffic() admission.Traffic {
	switch rs.header.Key {
	case protocol.Produce:
		return admission.Writes
	case protocol.Fetch, protocol.ShareFetch:
		return admission.Reads
	}
	return admission.Control
}

// chargeQuotas charges the current request.
func (rs *responder) chargeQuotas(bytes int) {
	if rs.quota.refusal = rs.admission.Debt(rs.caller, rs.traffic()); admission.RetryAfter(rs.quota.refusal) <= maxDebt {
		rs.quota.refusal = nil
		rs.admission.Charge(rs.caller, bytes, rs.traffic())
	}
}

// throttle schedules a pause for the caller's debt, and returns its length for the response.
func (rs *responder) throttle() (millis int32) {
	debt := rs.admission.Debt(rs.caller, rs.traffic())
	if debt == nil {
		return 0
	}
	rs.admission.Refused(rs.caller, debt)
	wait := min(admission.RetryAfter(debt), maxDebt)
	rs.quota.until = time.Now().Add(wait)
	return int32(wait.Milliseconds())
}

// awaitQuota takes the scheduled pause. It also waits, once, for what other
// connections have charged since: taking turns, they would keep the quota in
// debt for ever.
func (rs *responder) awaitQuota() {
	until := rs.quota.until
	if rs.quota = (throttling{}); until.IsZero() {
		return
	}
	began := time.Now()
	if rs.pauseInDebt(until.Sub(began)) {
		rs.pauseInDebt(min(admission.RetryAfter(rs.admission.Debt(rs.caller, rs.traffic())), maxDebt) + nativeHeadStart)
	}
	rs.quota.paused = time.Since(began)
}

// pauseInDebt is pauseWhileConnected, but ends early if a change of the quota has cleared the debt.
func (rs *responder) pauseInDebt(d time.Duration) bool {
	for ; d > 2*time.Second; d -= time.Second {
		if !rs.pauseWhileConnected(time.Second) {
			return false
		}
		if rs.admission.Debt(rs.caller, rs.traffic()) == nil {
			return true
		}
	}
	return rs.pauseWhileConnected(d)
}

// finish throttles, times and sends the response to the current request.
func (rs *responder) finish(resp any) error {
	if millis := rs.throttle(); millis > 0 {
		if field := reflect.ValueOf(resp).Elem().FieldByName("ThrottleMillis"); field.IsValid() {
			field.SetInt(int64(millis))
		}
	}
	if rs.gone { // earlier requests may have had no response
		return nil
	}
	return rs.send(resp)
}

// send is finish for a response that has its throttle time.
func (rs *responder) send(resp any, records ...*recordSet) error {
	rs.watch.served()
	defer rs.watch.sent()
	return rs.out.respond(rs.header, resp, records...)
}
