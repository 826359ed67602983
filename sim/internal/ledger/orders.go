package ledger

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"
)

// A Step is a kind of record in the life of an order.
type Step uint8

// A transaction answers Placed with Invoiced and schedules Expired. Another answers
// Paid with Shipped and cancels Expired.
const (
	Placed   Step = iota // Time is when it was to be sent
	Paid                 // likewise
	Invoiced             // Time is when the time-out is due
	Expired              // likewise
	Shipped              // Time is when the cancellation had returned
	steps
)

func (s Step) String() string {
	return [...]string{"placement", "payment", "invoice", "time-out", "shipment"}[s]
}

// An Event is the content of a record. Orders are numbered from 0.
type Event struct {
	Step  Step
	Order uint32
	Time  int64 // Unix ms, not 0
}

const (
	eventBytes = 200
	customers  = 4096
	// clockSlack is how far, in ms, the cluster's time may be ahead of the clients'.
	clockSlack = 1000
)

// Key returns the record's key. Shipments share keys, so that a queue has an order to keep.
func (e Event) Key() []byte {
	if e.Step == Shipped {
		return fmt.Append(nil, "customer-", e.Order%customers)
	}
	return fmt.Append(nil, "order-", e.Order)
}

// Value returns the record's value, which is padded with checksums.
func (e Event) Value() []byte {
	b := append(make([]byte, 0, eventBytes+4), byte(e.Step))
	b = binary.BigEndian.AppendUint32(b, e.Order)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Time))
	for len(b) < eventBytes {
		b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	}
	return b[:eventBytes]
}

// ParseEvent returns the event of an intact record.
func ParseEvent(key, value []byte) (Event, error) {
	if len(value) == eventBytes {
		e := Event{Step(value[0]), binary.BigEndian.Uint32(value[1:]), int64(binary.BigEndian.Uint64(value[5:]))}
		if bytes.Equal(value, e.Value()) && bytes.Equal(key, e.Key()) {
			return e, nil
		}
	}
	return Event{}, fmt.Errorf("damaged record with key %q: %x", key, value)
}

// A Place is where a record is in its topic.
type Place struct {
	Partition int32
	Offset    int64 // negative: the acknowledgement of a retry did not say
}

type sighting struct {
	Place
	Time int64 // of the event; 0: not seen
}

// Orders is what one producer, reader or queue has seen of the orders. The zero value
// is empty. Its methods may be called concurrently.
type Orders struct {
	mu     sync.Mutex
	seen   [steps][]sighting // by order
	counts [steps]int
	last   map[sequence]int64
}

// A sequence is records whose offsets must rise: those of a partition, or in a queue of a key.
type sequence struct {
	step Step
	id   int32
}

func (o *Orders) get(s Step, order int) sighting {
	if order >= len(o.seen[s]) {
		return sighting{}
	}
	return o.seen[s][order]
}

func (o *Orders) put(e Event, at Place) {
	for len(o.seen[e.Step]) <= int(e.Order) {
		o.seen[e.Step] = append(o.seen[e.Step], sighting{})
	}
	o.seen[e.Step][e.Order] = sighting{at, e.Time}
	o.counts[e.Step]++
}

// advance notes the first sighting of a record of the sequence id.
func (o *Orders) advance(e Event, at Place, id int32) error {
	if old := o.get(e.Step, int(e.Order)); old.Time != 0 {
		return fmt.Errorf("the %v of order %d is duplicated: at %+v and %+v", e.Step, e.Order, old.Place, at)
	}
	o.put(e, at)
	if o.last == nil {
		o.last = map[sequence]int64{}
	}
	last, begun := o.last[sequence{e.Step, id}]
	o.last[sequence{e.Step, id}] = at.Offset
	if begun && at.Offset <= last {
		return fmt.Errorf("the %v of order %d is reordered: %+v came after offset %d", e.Step, e.Order, at, last)
	}
	return nil
}

// Acked notes an acknowledged write.
func (o *Orders) Acked(e Event, at Place) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(e, at)
}

// Read notes a committed record, with its append time in Unix ms.
func (o *Orders) Read(e Event, at Place, appended int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.advance(e, at, at.Partition); err != nil {
		return err
	}
	if e.Step == Expired && appended < e.Time {
		return fmt.Errorf("the time-out of order %d is %d ms early", e.Order, e.Time-appended)
	}
	return nil
}

// Handled notes that a worker of a strict queue has finished a shipment, perhaps again.
func (o *Orders) Handled(e Event, at Place) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.get(e.Step, int(e.Order)) == (sighting{at, e.Time}) {
		return nil
	}
	return o.advance(e, at, int32(e.Order%customers))
}

// Count returns how many distinct records of the steps were seen.
func (o *Orders) Count(of ...Step) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range of {
		n += o.counts[s]
	}
	return n
}

// Within checks that all has each of o's records, at the same place. It locks o, then all.
func (o *Orders) Within(all *Orders) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	all.mu.Lock()
	defer all.mu.Unlock()
	for s := range steps {
		for order, mine := range o.seen[s] {
			theirs := all.get(s, order)
			if mine.Offset < 0 {
				mine.Offset = theirs.Offset
			}
			switch {
			case mine.Time == 0:
			case theirs.Time == 0:
				return fmt.Errorf("the %v of order %d at %+v is not in the log", s, order, mine.Place)
			case mine != theirs:
				return fmt.Errorf("the %v of order %d differs: %+v, but the log has %+v", s, order, mine, theirs)
			}
		}
	}
	return nil
}

// Matches is Within, and also checks that o lacks no record of the steps.
func (o *Orders) Matches(all *Orders, of ...Step) error {
	if err := o.Within(all); err != nil {
		return err
	}
	for _, s := range of {
		if mine, theirs := o.Count(s), all.Count(s); mine != theirs {
			return fmt.Errorf("%d of the log's %d %vs are missing", theirs-mine, theirs, s)
		}
	}
	return nil
}

// Check checks that every order has come to its right end.
func (o *Orders) Check() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	orders := 0
	for _, seen := range o.seen {
		orders = max(orders, len(seen))
	}
	for n := range orders {
		placed, paid := o.get(Placed, n), o.get(Paid, n)
		due, expired, shipped := o.get(Invoiced, n).Time, o.get(Expired, n).Time, o.get(Shipped, n).Time
		var fault string
		switch {
		case placed.Time == 0:
			fault = "is lost"
		case due == 0:
			fault = "has no invoice"
		case paid.Time != 0 && paid.Offset < placed.Offset:
			fault = "was overtaken by its payment"
		case paid.Time != 0 && shipped == 0:
			fault = "is paid but not shipped"
		case paid.Time == 0 && shipped != 0:
			fault = "is shipped but not paid"
		case paid.Time == 0 && expired == 0:
			fault = "is unpaid but has no time-out"
		case expired != 0 && expired != due:
			fault = "has the time-out of an aborted transaction"
		case expired != 0 && shipped != 0 && shipped < due-clockSlack:
			fault = fmt.Sprintf("timed out despite a cancellation %d ms before", due-shipped)
		default:
			continue
		}
		return fmt.Errorf("order %d %s", n, fault)
	}
	return nil
}
