package share

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

const (
	maxWait = time.Minute
	// errorWait keeps a client from spinning on a partition that it has yet to drop.
	errorWait = 100 * time.Millisecond
	// readWait is for how long the fetch of a slow member waits for the partition whose turn it is. The cache has
	// aged out since its last fetch, so the partitions that need a background read would never be served.
	readWait = 100 * time.Millisecond
	// storeTimeout is shorter than the time for which clients wait beyond MaxWait.
	storeTimeout = 8 * time.Second
)

// A Request is a ShareFetch or a ShareAcknowledge.
type Request struct {
	Caller        *admission.Caller
	Group, Member string
	Epoch         int32 // of the session
	Add, Forget   []wire.PartitionID
	Acks          []Acks // applied in turn

	MaxRecords, MaxBytes int // 0 records: it does not fetch
	MaxWait              time.Duration
	Concurrent           bool // the member acknowledges while its fetch waits, and fetches while its acknowledgement does; see also queue.Taker.Resumes
	Reclaim              bool // it takes only the locks of the member's earlier sessions
	Java                 bool // the member is Kafka's Java client; see session.resendOnReturn
}

// Acks are the acknowledgements for one partition; see dispatcher.acknowledge. They ascend and do not overlap.
type Acks struct {
	ID   wire.PartitionID
	Acks []queue.Ack
}

// A Response is the outcome of a Request.
type Response struct {
	Session    state.Holder
	Lock       time.Duration
	AckErrors  []error // parallel to Request.Acks. Despite an error, the acknowledgements may count.
	Deliveries []Delivery
	Reclaimed  []wire.PartitionID // with Reclaim: where no such lock is left
}

// A Delivery is the records or the error of one partition.
type Delivery struct {
	ID       wire.PartitionID
	Err      error
	Picks    []queue.Pick // in order of offset
	Redriven bool         // they are from the retry topic

	stream  *stream
	change  uint64 // that has their locks
	takenAt time.Duration
	entry   *entry
}

var (
	// ErrRenewOff refuses a renewal. Kafka has a code of its own for it.
	ErrRenewOff = wire.Errorf(wire.CodeInvalidRequest, "renewing locks is turned off by share.renew.acknowledge.enable")

	errNotStoring = wire.Errorf(wire.CodeTimeout, "the group's coordinator has not stored the change in time")
)

// A request is a Request that awaits records or the store.
type request struct {
	*Request
	Response
	done      func(*Response, error) // nil once it is answered
	session   *session
	taken     int           // records
	taking    bool          // it waits for records
	tried     bool          // in every partition, and the member has no inherited locks
	until     time.Duration // end of the current wait
	checkAt   time.Duration // when to ask whether it holds up an acknowledgement
	readUntil time.Duration // see readWait
	refused   []Delivery    // partitions that the session could not keep

	stores       []ackStore
	lingersUntil time.Duration // see lingers
}

func (r *request) fail(err error) {
	if done := r.done; done != nil {
		r.done, r.taking = nil, false
		done(nil, err)
	}
}

// addErrors adds the errors of the session's partitions to the response.
func (r *request) addErrors() {
	for _, e := range r.session.entries {
		if err := e.failure(); err != nil {
			r.Deliveries = append(r.Deliveries, Delivery{ID: e.id, Err: err})
		}
	}
	r.Deliveries = append(r.Deliveries, r.refused...)
}

// stored reports whether the outcome of all of r's changes is known.
func (r *request) stored() bool {
	return !slices.ContainsFunc(r.stores, func(a ackStore) bool { return !a.stream.settles(a.change) }) &&
		!slices.ContainsFunc(r.Deliveries, func(d Delivery) bool { return d.stream != nil && !d.stream.settles(d.change) })
}

// cancel makes a fetch end without records.
func (r *request) cancel(now time.Duration) {
	r.takeBack(now)
	r.Deliveries, r.taking, r.until = nil, false, now+storeTimeout
	r.session.fetch = nil
}

// takeBack undoes the locks of a response that was not sent.
func (resp *Response) takeBack(now time.Duration) {
	for _, d := range resp.Deliveries {
		d.takeBack(resp.Session, now)
	}
}

func (d Delivery) takeBack(h state.Holder, now time.Duration) {
	if d.stream != nil && d.stream.closed == nil {
		d.stream.q.Return(h, d.Picks, now)
		d.stream.partition.dry = false
		d.entry.settled = [2]*stream{}
	}
}
