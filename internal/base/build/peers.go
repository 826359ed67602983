package build

import (
	"fmt"
	"slices"
)

// OldestPeer is the oldest release that this one works with: as a broker of its cluster, as a
// mirror's source, or as the broker of a client.
const OldestPeer = "0.7.0"

// Software returns the name of this program in a greeting.
func Software() string { return "teralog " + Version() }

// IsOldPeer reports whether software, from a broker's greeting, is a release before OldestPeer.
// Some of those give a commit or a Go module version in place of their number.
func IsOldPeer(software string) bool {
	return slices.Compare(releaseOf(software), releaseOf("teralog "+OldestPeer)) < 0
}

// releaseOf returns the major, minor and patch numbers, or nil.
func releaseOf(software string) []int {
	n := make([]int, 3)
	if _, err := fmt.Sscanf(software, "teralog %d.%d.%d", &n[0], &n[1], &n[2]); err != nil {
		return nil
	}
	return n
}
