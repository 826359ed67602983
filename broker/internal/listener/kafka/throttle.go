package kafka

import (
	"errors"
	"reflect"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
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

func (c *conn) traffic() admission.Traffic {
	switch c.header.Key {
	case protocol.Produce:
		return admission.Writes
	case protocol.Fetch:
		return admission.Reads
	}
	return admission.Control
}

// chargeQuotas charges the current request.
func (c *conn) chargeQuotas(bytes int) {
	if c.quota.refusal = c.Admission.Debt(c.caller, c.traffic()); admission.RetryAfter(c.quota.refusal) <= maxDebt {
		c.quota.refusal = nil
		c.Admission.Charge(c.caller, bytes, c.traffic())
	}
}

// throttle schedules a pause for the caller's debt, and announces it in resp,
// which points to the response to the current request.
func (c *conn) throttle(resp any) {
	debt := c.Admission.Debt(c.caller, c.traffic())
	if debt == nil {
		return
	}
	c.Admission.Refused(c.caller, debt)
	wait := min(admission.RetryAfter(debt), maxDebt)
	c.quota.until = time.Now().Add(wait)
	if field := reflect.ValueOf(resp).Elem().FieldByName("ThrottleMillis"); field.IsValid() {
		field.SetInt(wait.Milliseconds())
	}
}

// awaitQuota takes the scheduled pause. It also waits, once, for what other
// connections have charged since: taking turns, they would keep the quota in
// debt for ever.
func (c *conn) awaitQuota() {
	until := c.quota.until
	if c.quota = (throttling{}); until.IsZero() {
		return
	}
	began := time.Now()
	if c.pauseWhileConnected(until.Sub(began)) {
		c.pauseWhileConnected(min(admission.RetryAfter(c.Admission.Debt(c.caller, c.traffic())), maxDebt) + nativeHeadStart)
	}
	c.quota.paused = time.Since(began)
}

// pauseWhileConnected is pause, but also returns false once the client has gone.
func (c *conn) pauseWhileConnected(d time.Duration) bool {
	for ; d > 0; d -= time.Second {
		if !c.pause(min(d, time.Second)) || wire.PeerClosed(c.socket) {
			return false
		}
	}
	return true
}

// producerGone reports whether the sender of a produce request has given up on
// it. During a pause, the client's FIN may be stuck behind requests that fill the
// socket buffers. So the first byte of the response is sent ahead, to which a
// closed socket responds with a reset.
func (c *conn) producerGone() bool {
	if c.quota.paused >= minProbedPause && !wire.PeerClosed(c.socket) {
		c.unanswered.Wait()
		c.socket.SetWriteDeadline(time.Now().Add(ioTimeout))
		if _, err := c.socket.Write([]byte{0}); err != nil {
			c.socket.Close()
			return true
		}
		c.sentAhead = 1
		c.pause(min(c.quota.paused/10, maxProbeWait))
		c.watch.restart()
	}
	return wire.PeerClosed(c.socket)
}
