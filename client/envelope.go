package client

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

const maxReasonBytes = 1024

// An envelope is a record with its history. Attempt counts the attempts made.
type envelope struct {
	Delivery
	reason   string
	due      int64 // no attempt before this, in milliseconds since the Unix epoch
	diverted bool  // later records of its key wait for it
}

func reasonOf(err error) string {
	reason := fmt.Sprint(err) // survives a nil pointer in err
	return strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "?")
}

func deliveryOf(m *Message) Delivery {
	return Delivery{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Time: m.Time, Key: m.Key, Value: m.Value, Headers: m.Headers}
}

// copyDelivery also returns the memory that the copy takes.
func copyDelivery(m *Message) (Delivery, int) {
	d := deliveryOf(m)
	var size int
	d.Key, d.Value, d.Headers, size = copyContent(m.Key, m.Value, m.Headers)
	return d, size + 48*cap(d.Headers)
}

// copyContent copies a record's bytes into one allocation, whose size it also returns.
func copyContent(key, value []byte, headers []wire.Header) (_, _ []byte, copied []wire.Header, size int) {
	buf := make([]byte, 0, len(key)+len(value)+handlertopic.HeaderBytes(headers))
	keep := func(b []byte) []byte {
		if b == nil {
			return nil
		}
		buf = append(buf, b...)
		return slices.Clip(buf[len(buf)-len(b):])
	}
	key, value = keep(key), keep(value)
	for _, h := range headers {
		copied = append(copied, wire.Header{Key: keep(h.Key), Value: keep(h.Value)})
	}
	return key, value, copied, len(buf)
}

func (d *Delivery) recordFor(to TopicPartition) Record {
	return Record{Topic: to.Topic, Partition: to.Partition, Pinned: true, Key: d.Key, Value: d.Value, Headers: d.Headers, Time: time.UnixMilli(d.Time)}
}

// seal returns the record to write to a retry or dead-letter partition.
func (e *envelope) seal(to TopicPartition) Record {
	shared := handlertopic.Envelope{
		Record: wire.Record{Offset: e.Offset, Time: e.Time, Key: e.Key, Value: e.Value, Headers: e.Headers},
		Topic:  e.Topic, Partition: e.Partition, Attempts: e.Attempt, Redrives: e.Redrives,
		Reason: e.reason, Due: e.due, Diverted: e.diverted, Edited: e.Edited,
	}
	r, sealed := e.recordFor(to), shared.Seal()
	r.Key, r.Value, r.Headers = sealed.Key, sealed.Value, sealed.Headers
	return r
}

// openEnvelope undoes seal. Any other record comes back as it is, with false.
func openEnvelope(d Delivery) (envelope, bool) {
	e, ok := handlertopic.Open(wire.Record{Key: d.Key, Value: d.Value, Headers: d.Headers})
	if !ok {
		return envelope{Delivery: d}, false
	}
	return envelope{reason: e.Reason, due: e.Due, diverted: e.Diverted, Delivery: Delivery{
		Topic: e.Topic, Partition: e.Partition, Offset: e.Offset, Time: e.Time,
		Key: e.Key, Value: e.Value, Headers: e.Headers, Attempt: e.Attempts, Redrives: e.Redrives, Edited: e.Edited,
	}}, true
}
