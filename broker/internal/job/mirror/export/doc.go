// Package export serves a cluster's records to the mirrors of other clusters, under the rights and quotas
// of a consumer. Package cut serves its consistent cuts.
//
// A source stores only holds: the offsets from which compaction keeps tombstones for a mirror.
// Fetch sessions may be lost at any time.
package export
