package schemaregistry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
)

func keyOf(topic string) Subject { return Subject{Topic: topic, Key: true} }

func plainKey(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

func TestPlainKeys(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Add("other-key", version{Text: `"long"`})
		r.showsFor(keyOf("other"), plainKey(25204340), "951680")
		asked := r.Requests()
		for i := range uint64(1000) {
			r.showsFor(keyOf("t"), plainKey(25204340+i<<24), "")
		}
		if got, want := r.Requests()-asked, 2*(1+maxRechecks); got != want {
			r.t.Errorf("plain keys have caused %d requests; want %d", got, want)
		}

		// The topic has a key subject, but with other ids.
		r.showsFor(keyOf("mixed"), r.Add("mixed-key", version{Text: `"string"`})+avroString("a"), `"a"`)
		r.showsFor(keyOf("mixed"), plainKey(25204340), "")
		r.showsFor(keyOf("mixed"), r.Add("mixed-key", version{Text: `"int"`})+"\x02", "1") // a new version needs no pause

		// Without the registry it is unknown whether a key is plain.
		r.Instead(http.NotFound)
		time.Sleep(subjectLifetime)
		if err := r.page().Decode(keyOf("mixed"), []byte(plainKey(25204340))).Err; !errors.Is(err, ErrUnavailable) {
			r.t.Errorf("got %v; want ErrUnavailable", err)
		}
		r.showsFor(keyOf("mixed"), registrytest.Frame(2)+avroString("a"), `"a"`)
	})
}

func TestKeys(t *testing.T) {
	inBubble(t, func(r *rig) {
		f := func(topic, text string, wantErr error, want ...string) {
			r.t.Helper()
			if got, err := r.page().Keys(topic, text); !errors.Is(err, wantErr) || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
				r.t.Errorf("Keys(%s, %s) = %q, %v; want %q, %v", topic, text, got, err, want, wantErr)
			}
		}
		f("t", "21", nil)
		number := r.Add("t-key", version{Text: `"long"`})
		record := r.Add("t-key", version{Text: `{"type":"record","name":"K","fields":[{"name":"id","type":"int"}]}`})
		text := r.Add("t-key", version{Text: `["null","string"]`})
		time.Sleep(subjectLifetime)
		f("t", "21", nil, number+"\x2a", text+"\x02"+avroString("21"))
		f("t", "o-1", nil, text+"\x02"+avroString("o-1"))
		f("t", `{"id":1001}`, nil, record+"\xd2\x0f", text+"\x02"+avroString(`{"id":1001}`))

		for topic, v := range map[string]version{
			"json":      {Type: "JSON", Text: `{"type":"object"}`},
			"protobuf":  {Type: "PROTOBUF", Text: `message K { int32 id = 1; }`},
			"date":      {Text: `{"type":"int","logicalType":"date"}`},
			"reference": {Text: `"K"`, References: references{{Subject: "t-key", Version: 2}}},
		} {
			r.Add(topic+"-key", v)
			f(topic, `{"id":1001}`, ErrNeedsScan)
		}

		oldest := r.Add("many-key", version{Text: `"int"`})
		for range maxKeyVersions {
			r.Add("many-key", version{Text: `"int"`})
		}
		f("many", "x", ErrNeedsScan)
		r.showsFor(keyOf("many"), oldest+"\x02", "error: the key's subject exceeds the limit")

		r.Instead(http.NotFound)
		f("other", "21", ErrUnavailable)
	})
}
