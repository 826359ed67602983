package handlertopic

import (
	"bytes"
	"encoding/base64"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A Kafka client can send such records, if it compresses them.
func TestOversizedRecordFitsItsEnvelope(t *testing.T) {
	testenv.Long(t)
	large, small := bytes.Repeat([]byte{7}, wire.DefaultMaxRecords-64), []byte("small")
	noise := make([]byte, len(large))
	rand.NewChaCha8([32]byte{}).Read(noise)
	for name, d := range map[string]wire.Record{
		"value":                {Key: small, Value: large},
		"key":                  {Key: large},
		"repeats 60 kB apart":  {Key: small, Value: bytes.Repeat(noise[:60_000], 280)[:len(large)]},
		"repeats 900 kB apart": {Key: small, Value: bytes.Repeat(noise[:900_000], 19)[:len(large)]},
		"text without repeats": {Key: small, Value: base64.StdEncoding.AppendEncode(nil, noise)[:len(large)]},
	} {
		t.Run(name, func(t *testing.T) {
			d.Headers = []wire.Header{{Key: small, Value: small}}
			want := Envelope{Record: d, Topic: "t", Reason: "declined", Diverted: true}
			r := want.Seal()
			if got := len(r.Key) + len(r.Value) + HeaderBytes(r.Headers); got > maxSealedBytes {
				t.Fatalf("the sealed record has %d bytes, want at most %d", got, maxSealedBytes)
			}
			if got, _ := Open(wire.Record{Key: r.Key, Value: r.Value, Headers: r.Headers}); !reflect.DeepEqual(got, want) {
				t.Errorf("opened another record, with a key of %d bytes and a value of %d", len(got.Key), len(got.Value))
			}
			if _, ok := Open(wire.Record{Value: r.Value[:100], Headers: r.Headers}); ok {
				t.Error("opened an envelope whose value is cut off")
			}
		})
	}
}
