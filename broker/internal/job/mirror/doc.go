// Package mirror copies topics from another cluster, with their offsets, times and
// transactions, and promotes the copies when that cluster is given up.
//
// The metadata holds a record for each mirror and a link for each of its topics.
// Every broker has one runner per version of a record. The runner pulls the
// partitions that the broker leads, as a consumer of the source, and appends their
// batches under the local topic id and leader epoch. On the controller it also
// manages the mirror: it follows topics, partitions and group offsets, and moves
// the record through its states.
//
// No progress is stored apart from the log. A new leader fetches its own last batch
// again and compares the two; from then on the source's leader epochs reveal a
// truncation. A partition that has caught up rests in a fetch session (session.go).
//
// On the leader of @mirrors, a keeper (keeper*.go) takes consistent cuts of the source, copies their
// delayed records and group offsets, and stores the newest that the copy has reached. A forced
// promotion returns to that cut (landing*.go). While the source is idle the keeper only renews its
// cut. While the cuts cover all topics, the manager follows only the changes of the metadata (quiet.go).
//
// A planned promotion seals the source, drains it and waits for its last cut. Once it can no longer be
// cancelled it takes over the delayed records, and only then makes the copies writable.
//
// The entries*.go files copy users, ACLs, quotas and group settings.
//
// A Kafka source is read through package kafkasource; the kafka_*.go files hold what
// differs. It cannot be sealed, so a promotion checks that it stands still.
//
// All state belongs to one serial queue. Rounds and requests are coroutines on it (see package
// task), so state can change during each call that takes one. Decompression and disk work run on a pool.
package mirror
