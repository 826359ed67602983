// Package erasure removes single records from a cluster, and proves it.
//
// A client finds the records and names their positions (admit.go), which package erased keeps in the metadata.
// Every broker rewrites the segments of its own replicas and confirms that (replica.go), also after it has been
// down. Where no compaction will come, it first adds the older values of the keys (older.go). Rewrites begin in the
// rounds of package purge, so that erasures share them. The controller finishes what all have confirmed (finish.go),
// and searches for retries and dead letters of the records until it finds none (package sweeper). Handlers write no
// more of those (check.go). A receipt is computed from the metadata alone (receipt.go).
//
// After a start, a broker reviews the erasures whose end its disk has not seen, since that may be an old copy (review.go).
//
// Nothing runs while no erasure is under way.
package erasure
