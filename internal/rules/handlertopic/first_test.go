package handlertopic

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestRewrittenLettersKeepTheirFirstPlace(t *testing.T) {
	header := func(name, value string) wire.Header { return wire.Header{Key: []byte(name), Value: []byte(value)} }
	sealed := func(headers ...wire.Header) wire.Record {
		e := Envelope{Key: []byte("k"), Value: []byte("v"), Headers: headers, Topic: "t", Reason: "no", Edited: true}
		return e.Seal()
	}
	for name, r := range map[string]wire.Record{
		"letter":               sealed(),
		"look-alike header":    sealed(header(firstHeader, "0 0")),
		"headers at the limit": sealed(slices.Repeat([]wire.Header{header("a", "b")}, wire.MaxHeaders-len(envelopeHeaders))...),
		"foreign record":       {Value: []byte("v"), Headers: []wire.Header{header("a", "b")}},
		"notice":               {Value: []byte("gone")},
		"notice with a key":    {Value: []byte("gone"), Headers: []wire.Header{header(WaitingHeader, "t 1 2 ff")}},
	} {
		before, wasSealed := Open(r)
		r.Offset = 7
		for appendTime := int64(1000); appendTime < 1003; appendTime++ {
			if position, storedAt := First(&r, appendTime); position != 7 || storedAt != 1000 {
				t.Errorf("%s at offset %d: position %d, time %d", name, r.Offset, position, storedAt)
			}
			r = Rewritten(r, appendTime)
			r.Offset += 10
		}
		after, isSealed := Open(r)
		if after.first = nil; isSealed != wasSealed || !reflect.DeepEqual(before, after) || len(r.Headers) > wire.MaxHeaders {
			t.Errorf("%s: %+v has become %+v", name, before, after)
		}
		if name == "notice with a key" { // as the brokers read it
			var topic string
			var partition, offset, key int
			if _, err := fmt.Sscanf(string(r.Headers[0].Value), "%s %d %d %x", &topic, &partition, &offset, &key); err != nil || key != 0xff || len(r.Headers) != 1 {
				t.Errorf("the notice has become %q: %v", r.Headers, err)
			}
		}
	}
}
