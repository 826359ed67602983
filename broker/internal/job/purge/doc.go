// Package purge removes the bytes of trimmed records from the replicas.
//
// A trim only moves the log start, and the segment that holds it may stay for days. So
// the leader records each trim as a mark in the metadata, and every broker rewrites that
// segment of its own replicas: in rounds, so that frequent trims share the work, or at
// once on request. A broker that was down finds the marks when it returns. Retention
// leaves no mark, or followers, whose segments end elsewhere, would rewrite each of them.
// Delay topics are trimmed too often for marks. Each round purges every partition with a
// delay.Claim up to its start.
//
// Package tier asks Due for the same work in the object store.
package purge
