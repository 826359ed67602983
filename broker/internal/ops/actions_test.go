package ops

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
)

// These actions and their JSON keys were released. A new request gets a message in package wire or peer instead.
func TestMirrorCutHasNoNewActions(t *testing.T) {
	const address = "Mirror Version Epoch"
	want := map[uint8]string{
		0: "Request: Topics Patterns Groups Have Incremental Cursor Session Removed Known Holes Partial Base",
		1: "PagesRequest:", 2: "order: Round Token Metadata Scope Found", 3: "moreRequest:", 4: "checkRequest:", 5: "WatchRequest:",
		16: "ProgressRequest: " + address + " Topics", 17: "BoundsRequest: " + address + " BoundsBefore Bounds",
		18: "ScanRequest: " + address + " Tails", 19: "PreviewRequest: " + address, 20: "CopiesRequest: " + address + " Change",
		21: "activateRequest: " + address + " Target Boundary", 22: "QuarantineRequest: " + address + " Target Boundary",
		23: "countRequest: " + address + " Target", 24: "ActivityRequest: " + address, 25: "CancelRequest: " + address,
		26: "CompactedRequest: " + address + " Tails",
	}
	got := map[uint8]string{}
	for _, actions := range []map[uint8]any{cut.Actions, checkpoint.Actions} {
		for number, body := range actions {
			typ := reflect.TypeOf(body)
			words := []string{typ.Name() + ":"}
			if typ.Kind() == reflect.Struct {
				for _, f := range slices.DeleteFunc(reflect.VisibleFields(typ), func(f reflect.StructField) bool { return f.Anonymous }) {
					words = append(words, f.Name)
				}
			}
			got[number] += strings.Join(words, " ")
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}
