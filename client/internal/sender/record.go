package sender

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// A Record has the fields of client.Record, so that a pointer to one converts without a copy.
type Record struct {
	Topic      string
	Partition  int32
	Pinned     bool
	Key, Value []byte
	Headers    []wire.Header
	Time       time.Time
}

// recordOverhead covers a record's encoded fields and its callback, in bytes.
const recordOverhead = 32

// Cost returns the bytes of the buffer that r takes, which is at least its encoded size.
func Cost(r *Record) int64 {
	n := int64(recordOverhead + len(r.Key) + len(r.Value))
	for i := range r.Headers {
		n += int64(len(r.Headers[i].Key)+len(r.Headers[i].Value)) + 8
	}
	return n
}

// Millis returns the event time in milliseconds since the Unix epoch.
func (r *Record) Millis() int64 {
	if r.Time.IsZero() {
		return time.Now().UnixMilli()
	}
	return r.Time.UnixMilli()
}

// Keyless reports whether the record may go to any partition.
func (r *Record) Keyless() bool { return r.Key == nil && !r.Pinned }

// bare reports whether the record is keyless and has no headers.
func (r *Record) bare() bool { return r.Keyless() && len(r.Headers) == 0 }

// An Ack converts to client.Ack.
type Ack struct {
	Topic     string
	Partition int32
	Epoch     wire.Epoch
	Offset    wire.Offset
	Time      int64
	Repeat    bool
}

// A Failure converts to client.DeliveryError.
type Failure struct {
	Topic      string
	Partition  int32
	Attempts   int
	Indefinite bool
	Err        error
}
