package cut

import (
	"slices"
	"strings"
	"testing"
)

// Group coordinators match the patterns against each of their groups.
func TestLongPatternsAreRefused(t *testing.T) {
	d := driver{req: Request{Groups: slices.Repeat([]string{strings.Repeat("g", 1000)}, 100)}}
	if _, err := d.take(nil); err != errRequest {
		t.Fatalf("got %v, want %v", err, errRequest)
	}
}
