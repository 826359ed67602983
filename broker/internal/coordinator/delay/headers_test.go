package delay

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestDueTime(t *testing.T) {
	const appended, invalid = 1_800_000_000_000, -1 // 2027-01-15T08:00:00Z
	for text, want := range map[string]int64{
		"delay=1500": 1501, "delay=2s other=x": 2001, "delay=1d": 86_400_001, "delay=1us": 2, "delay=5 delay=1": 6,
		"deliver-at=1800000000007": 7, "deliver-at=2027-01-15T09:00:00.0001+01:00": 1, "deliver-at=1900-01-01T00:00:00Z": -appended,
		"": invalid, "delay=": invalid, "delay=-x": invalid, "delay=367d": invalid, "delay=9223372036854775807": invalid,
		"delay=-1s": 1, "delay=-3": 1, "deliver-at=1800000009": 9000, "deliver-at=0": -appended,
		"deliver-at=9223372036854775807": invalid, "delay=1s deliver-at=soon": invalid,
	} {
		var headers []wire.Header
		for field := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(field, "=")
			headers = append(headers, wire.Header{Key: []byte(key), Value: []byte(value)})
		}
		if due, err := dueTime(headers, appended); (err != nil) != (want == invalid) || err == nil && due-appended != want {
			t.Errorf("%q: due after %d ms, %v; want %d", text, due-appended, err, want)
		}
	}
}
