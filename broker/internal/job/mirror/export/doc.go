// Package export serves a cluster's records to the mirrors of other clusters, under the rights and quotas
// of a consumer. Package cut serves its consistent cuts.
//
// A source stores holds: the offsets from which compaction keeps tombstones for a mirror.
// For erasures it stores which mirrors copy a topic, and what they have confirmed (erasures.go).
// Fetch sessions may be lost at any time.
package export
