// Package dataplane produces to and fetches from the partitions a broker leads.
// In-sync followers also serve the consumers of their rack (nearest.go).
//
// It knows no connections or frames: a listener decodes a request, makes one
// call, and encodes the outcome. No call blocks. Each completion callback runs
// exactly once, on any goroutine, possibly before the call returns, and must
// not block either.
//
// A fetch locates its batches (locate.go), waits if there are too few
// (delayed.go), and verifies whatever comes from the disk before delivering it
// (deliver.go). Work that may wait for a disk runs on that directory's I/O
// queue, so a stalled disk delays only its own readers.
package dataplane
