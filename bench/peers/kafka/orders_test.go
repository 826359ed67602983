package main

import (
	"encoding/json"
	"testing"
)

func TestParseLoads(t *testing.T) {
	for names, want := range map[string]int{"all": 12, "lz4, fan-out": 2, "lz4,none": 0, "": 0} {
		if got, err := parseLoads(names); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d loads and %v, want %d", names, len(got), err, want)
		}
	}
}

func TestOrderEvents(t *testing.T) {
	size := 0
	for _, e := range orderEvents(1000) {
		var order struct{ OrderID string }
		if err := json.Unmarshal(e.Value, &order); err != nil || order.OrderID != string(e.Key) {
			t.Fatalf("got order %q and %v, want %s", order.OrderID, err, e.Key)
		}
		size += len(e.Key) + len(e.Value)
	}
	if mean := size / 1000; mean < 380 || mean > 420 {
		t.Errorf("got records of %d bytes, want about 400", mean)
	}
}
