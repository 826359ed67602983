package handlertopic

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/teralog/teralog/wire"
)

const (
	headerOverhead = 6 // bytes for the two lengths of a header, at most
	// A record with this much content fits a batch of a retry or dead-letter topic.
	maxSealedBytes = wire.MaxMovedBatchBytes - 256
)

// envelopeHeaders follow a record's own headers in retry and dead-letter topics.
// They are found by position, so the record may use the same names.
var envelopeHeaders = [...]string{
	"teralog.topic", "teralog.partition", "teralog.offset", "teralog.time",
	"teralog.attempts", "teralog.redrives", "teralog.reason", "teralog.due", "teralog.flags",
}

// Bits of teralog.flags.
const (
	flagDiverted = 1 << iota
	flagPacked   // the record's headers were at their limit and now precede its value
	flagDeflated // with flagPacked: the key precedes them, and the whole is compressed
	flagBatched  // the value is a zstd batch of the record; flagPacked keeps older clients from opening it
	flagFirst    // firstHeader precedes the envelope's headers
	flagEdited
)

// An Envelope is a record with its history.
type Envelope struct {
	wire.Record // the original
	Topic       string
	Partition   int32
	Attempts    int // that were made
	Redrives    int
	Reason      string
	Due         int64 // no attempt before this, in milliseconds since the Unix epoch
	Diverted    bool  // later records of its key wait for it
	Edited      bool  // its value was corrected in a redrive

	first []byte // the value of firstHeader, or nil
}

// HeaderBytes returns the total length of the keys and values.
func HeaderBytes(headers []wire.Header) (n int) {
	for _, h := range headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// Seal returns the record to write to a retry or dead-letter topic.
func (e *Envelope) Seal() wire.Record {
	r, flags := e.Record, 0
	if e.Diverted {
		flags = flagDiverted
	}
	if e.Edited {
		flags |= flagEdited
	}
	r.Headers = slices.Concat(e.Headers, e.history(flags))
	if len(r.Headers) > wire.MaxHeaders || HeaderBytes(r.Headers) > wire.MaxHeaderBytes {
		r.Headers, r.Value = e.history(flags|flagPacked), packHeaders(e.Headers, e.Value)
	}
	// Only a record that arrived compressed can be this large. Zstd finds distant repeats,
	// and DEFLATE also shortens text that has none.
	if len(r.Key)+len(r.Value)+HeaderBytes(r.Headers)+headerOverhead*len(r.Headers) > maxSealedBytes {
		if small := e.batch(); small != nil {
			r.Key, r.Value, r.Headers = nil, small, e.history(flags|flagPacked|flagBatched)
		} else if small = deflate(appendNullable(nil, e.Key), packHeaders(e.Headers, e.Value)); len(small) < wire.MaxBatchBytes {
			r.Key, r.Value, r.Headers = nil, small, e.history(flags|flagPacked|flagDeflated)
		}
	}
	return r
}

// batch returns a compressed batch of the record alone, or nil if it stays too large.
func (e *Envelope) batch() []byte {
	o := wire.BuilderOptions{Topic: wire.FirstUserTopic, Codec: wire.Zstd, MaxBytes: wire.HeaderSize + wire.DefaultMaxRecords}
	builder := wire.NewBuilder(o)
	if _, err := builder.Add(0, e.Key, e.Value, e.Headers); err != nil {
		return nil
	}
	buf, _ := builder.Build() // it fails only without records
	defer buf.Release()
	if len(buf.B) > wire.MaxBatchBytes {
		return nil
	}
	return bytes.Clone(buf.B)
}

// unbatch takes the key, value and headers from a result of batch.
func (e *Envelope) unbatch(b wire.Batch) (ok bool) {
	if b.Verify() != nil || b.Count() != 1 {
		return false
	}
	var decoder wire.Decoder
	defer decoder.Release()
	err := b.Records(&decoder, func(r *wire.Record) error {
		e.Key, e.Value, e.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), nil
		for _, h := range r.Headers {
			e.Headers = append(e.Headers, wire.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
		return nil
	})
	return err == nil
}

func deflate(parts ...[]byte) []byte {
	var out bytes.Buffer
	w, _ := flate.NewWriter(&out, flate.DefaultCompression) // neither the level nor a buffer can fail
	for _, p := range parts {
		w.Write(p)
	}
	w.Close()
	return out.Bytes()
}

// inflate returns the key of a deflated record, and its packed headers and value.
func inflate(value []byte) (key, packed []byte, ok bool) {
	b, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(value)), wire.MaxRecordsBytes))
	r := wire.NewReader(b)
	key = r.NullBytes()
	return key, b[len(b)-r.Left():], err == nil && r.Err() == nil
}

func (e *Envelope) history(flags int) []wire.Header {
	headers := make([]wire.Header, 0, len(envelopeHeaders)+1)
	if e.first != nil {
		headers, flags = append(headers, wire.Header{Key: []byte(firstHeader), Value: e.first}), flags|flagFirst
	}
	for i, v := range []any{e.Topic, e.Partition, e.Offset, e.Time, e.Attempts, e.Redrives, e.Reason, e.Due, flags} {
		headers = append(headers, wire.Header{Key: []byte(envelopeHeaders[i]), Value: fmt.Append([]byte{}, v)})
	}
	return headers
}

// splitHeaders returns a record's own headers, the value of firstHeader or nil, and the envelope's headers. Those are nil if it has none.
func splitHeaders(headers []wire.Header) (own []wire.Header, first []byte, history []wire.Header) {
	n := max(len(headers)-len(envelopeHeaders), 0)
	if history = headers[n:]; !slices.EqualFunc(history, envelopeHeaders[:], func(h wire.Header, name string) bool { return string(h.Key) == name }) {
		return headers, nil, nil
	}
	flags, _ := strconv.ParseInt(string(history[len(history)-1].Value), 10, 8) // Open refuses other text
	if flags&flagFirst != 0 && n > 0 && string(headers[n-1].Key) == firstHeader {
		n--
		first = headers[n].Value
	}
	return headers[:n:n], first, history
}

// Origin returns the topic to which a record of a topic was first written.
func Origin(topic string, headers []wire.Header) string {
	if wire.IsRetryTopic(topic) || wire.IsDeadLetterTopic(topic) {
		for _, h := range slices.Backward(headers) {
			if string(h.Key) == envelopeHeaders[0] {
				return string(h.Value)
			}
		}
	}
	return topic
}

// Open undoes Seal, or returns false for any other record. The result may alias r.
func Open(r wire.Record) (e Envelope, ok bool) {
	own, first, history := splitHeaders(r.Headers)
	if history == nil {
		return e, false
	}
	ok = true
	number := func(i, bits int) int64 {
		n, err := strconv.ParseInt(string(history[i].Value), 10, bits)
		ok = ok && err == nil
		return n
	}
	flags := number(8, 8)
	e = Envelope{
		Record: wire.Record{Offset: wire.Offset(number(2, 64)), Time: number(3, 64), Key: r.Key, Value: r.Value, Headers: own},
		Topic:  string(history[0].Value), Partition: int32(number(1, 32)), Attempts: int(number(4, 32)), Redrives: int(number(5, 32)),
		Reason: string(history[6].Value), Due: number(7, 64), Edited: flags&flagEdited != 0, first: first,
	}
	if ok && flags&flagDeflated != 0 {
		e.Key, e.Value, ok = inflate(r.Value)
	}
	if ok && flags&flagBatched != 0 {
		ok = e.unbatch(r.Value)
	} else if ok && flags&flagPacked != 0 {
		e.Headers, e.Value, ok = unpackHeaders(e.Value)
	}
	e.Diverted = flags&flagDiverted != 0 && e.Key != nil
	return e, ok && wire.ValidName(e.Topic) && e.Partition >= 0 && e.Attempts >= 0
}

// packHeaders encodes a count, each header's key and value, and the value.
func packHeaders(headers []wire.Header, value []byte) []byte {
	b := wire.AppendCount(nil, len(headers))
	for _, h := range headers {
		b = appendNullable(appendNullable(b, h.Key), h.Value)
	}
	return appendNullable(b, value)
}

func appendNullable(dst, b []byte) []byte {
	if b == nil {
		return wire.AppendVarint(dst, -1)
	}
	return append(wire.AppendVarint(dst, int64(len(b))), b...)
}

func unpackHeaders(packed []byte) (headers []wire.Header, value []byte, ok bool) {
	r := wire.NewReader(packed)
	for range min(r.Count(2), wire.MaxHeaders) {
		headers = append(headers, wire.Header{Key: r.NullBytes(), Value: r.NullBytes()})
	}
	value = r.NullBytes()
	return headers, value, r.Finish() == nil
}
