package wire

import "testing"

func TestFilterMatches(t *testing.T) {
	a, b, empty := []byte("a"), []byte("b"), []byte{}
	for _, c := range []struct {
		name   string
		filter Filter
		record Record
		want   bool
	}{
		{"no condition", Filter{}, Record{}, true},
		{"prefix", Filter{Key: a}, Record{Key: []byte("ab")}, false},
		{"empty key", Filter{Key: empty}, Record{Key: empty}, true},
		{"null is not empty", Filter{Key: empty}, Record{}, false},
		{"name only", Filter{Headers: []Header{{Key: a}}}, Record{Headers: []Header{{a, b}}}, true},
		{"null value is not empty", Filter{Headers: []Header{{a, empty}}}, Record{Headers: []Header{{Key: a}}}, false},
		{"repeated header", Filter{Headers: []Header{{a, b}}}, Record{Headers: []Header{{a, a}, {a, b}}}, true},
		{"value of another header", Filter{Headers: []Header{{a, b}}}, Record{Headers: []Header{{a, a}, {b, b}}}, false},
		{"key without the header", Filter{Key: a, Headers: []Header{{Key: a}}}, Record{Key: a}, false},
	} {
		sent := readFilter(NewReader(appendFilter(nil, c.filter)))
		if got := sent.Matches(&c.record); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
