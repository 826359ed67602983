package handlertopic

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/teralog/teralog/wire"
)

const (
	// firstHeader has the offset and append time that a rewritten letter had at first, with a space between them.
	// It precedes the envelope's headers, or else comes last.
	firstHeader = "teralog.first"

	// WaitingHeader is the only header of a notice behind which a key waits. The brokers of 0.7.0 would not
	// recognize a notice with two, so the value of firstHeader follows its waitingFields instead.
	WaitingHeader = "teralog.waiting"
	waitingFields = 4
)

// First returns the offset and the append time with which a letter entered its dead-letter topic. They
// identify it until it is handled. r is the letter as it is stored now, and appendTime that of its batch.
func First(r *wire.Record, appendTime int64) (position wire.Offset, storedAt int64) {
	offsetText, timeText, _ := bytes.Cut(firstOf(r.Headers), []byte(" "))
	offset, offsetErr := strconv.ParseInt(string(offsetText), 10, 64)
	storedAt, timeErr := strconv.ParseInt(string(timeText), 10, 64)
	if offsetErr != nil || timeErr != nil || offset < 0 || wire.Offset(offset) > r.Offset { // a copy into another log may begin lower
		return r.Offset, appendTime
	}
	return wire.Offset(offset), storedAt
}

func firstOf(headers []wire.Header) []byte {
	if _, first, history := splitHeaders(headers); history != nil || len(headers) == 0 {
		return first
	}
	last := headers[len(headers)-1]
	if string(last.Key) == firstHeader {
		return last.Value
	}
	if fields := bytes.SplitN(last.Value, []byte(" "), waitingFields+1); isNotice(headers) && len(fields) > waitingFields {
		return fields[waitingFields]
	}
	return nil
}

func isNotice(headers []wire.Header) bool {
	return len(headers) == 1 && string(headers[0].Key) == WaitingHeader
}

// Rewritten returns the form in which a stored letter is appended again, so that First still returns the same.
// Only a record without an envelope that has no space for a header loses its identity.
func Rewritten(r wire.Record, appendTime int64) wire.Record {
	if position, _ := First(&r, appendTime); position != r.Offset {
		return r
	}
	first := fmt.Appendf(nil, "%d %d", r.Offset, appendTime)
	if e, ok := Open(r); ok {
		e.first = first
		sealed := e.Seal()
		r.Key, r.Value, r.Headers = sealed.Key, sealed.Value, sealed.Headers
		return r
	}
	marked := append(slices.Clip(r.Headers), wire.Header{Key: []byte(firstHeader), Value: first})
	if isNotice(r.Headers) {
		fields := bytes.Fields(r.Headers[0].Value)
		marked = []wire.Header{{Key: r.Headers[0].Key, Value: bytes.Join(append(fields[:min(len(fields), waitingFields)], first), []byte(" "))}}
	}
	if len(marked) <= wire.MaxHeaders && HeaderBytes(marked) <= wire.MaxHeaderBytes {
		r.Headers = marked
	}
	return r
}
