package avro

import (
	"encoding/json"
	"testing"
	"unicode/utf8"
)

func FuzzAppendJSON(f *testing.F) {
	f.Add(list, []byte("\x02\x00"))
	f.Add(longMap, []byte("\x01\x06\x02k\x04\x00"))
	f.Add(array(`["null","float","double","bytes"]`), []byte("\x04\x00\x02abcd\x00"))
	f.Add(record("n.R", suit, `"n.Suit"`, `"boolean"`, `"string"`), []byte("\x00\x02\x01\x04é"))
	f.Add(record("R", decimal(4, 2), bigDecimal), []byte("\x02a\x06\x02a\x04"))
	f.Add(record("R", logical("int", "date"), logical("long", "time-micros")), []byte("\x02\x02"))
	f.Add(fixed(16, "uuid"), []byte(uuidRaw))
	f.Add(fixed(12, "duration"), []byte(uuidRaw[:12]))
	f.Fuzz(func(t *testing.T, text string, data []byte) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		if out, err := s.AppendJSON(nil, data); !utf8.Valid(out) || err == nil && !json.Valid(out) {
			t.Fatalf("invalid output %q, with error %v", out, err)
		}
		if key, ok := s.AppendKey(nil, string(data)); ok {
			if _, err := s.AppendJSON(nil, key); err != nil {
				t.Fatalf("key %q does not decode: %v", key, err)
			}
		}
	})
}
