// Package indexer keeps the key indexes of a broker's replicas up to date, off the write path.
//
// Every replica builds its own, so a new leader has them. Each data directory has one worker,
// which gives its partitions a step each in turn. Nothing waits for it: a search scans whatever
// is not indexed, and a failure here only makes searches slower.
package indexer
