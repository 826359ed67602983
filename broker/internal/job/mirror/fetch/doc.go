// Package fetch copies the records of the mirrored partitions that a broker leads. It reads them as a
// consumer of the source, and appends their batches under the local topic id and leader epoch.
//
// No progress is stored apart from the log. A new leader fetches its own last batch
// again and compares the two; from then on the source's leader epochs reveal a
// truncation. A partition that has caught up rests in a fetch session (session.go).
// A promotion ends each log with a fork record (partition.go).
package fetch
