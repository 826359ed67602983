// Package kafkasource is the Kafka client of a mirror. It only reads.
//
// A Conn translates the native requests about topics, offsets and groups that a mirror
// makes of any source, and has methods for what is particular to Kafka. A Converter
// turns fetched records into batches that continue a local log.
//
// Fetches are read_committed, so the outcome of every transaction is known before its
// records are copied. The copy therefore never depends on a marker, which Kafka may
// compact or delete before the mirror gets to it.
package kafkasource
