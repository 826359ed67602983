// Package share serves Kafka's share groups on the leaders of their partitions.
//
// A broker has one machine for each group that fetches from it. The machine's parts hold a queue.Queue for each
// partition (partition.go), the members' sessions (session.go) and their requests (dispatcher.go). Other parts
// feed the queues from the log (read.go), and store their states at the group's coordinator (store.go).
// Metadata wakes it only for its own topics, and it ticks rarely while it waits for records (rest.go).
//
// No response leaves before the state that it rests on is replicated, whether it confirms an
// acknowledgement or hands out a record. Loading a state fences whoever loaded it before. So a
// deposed leader can do neither, and its successor knows every lock and delivery count.
//
// A lock belongs to a session. The same member takes it over in a later session, since clients
// drop the acknowledgements of an earlier one. Any other member waits until the lock ends. So the
// coordinator keeps a partition in a member's assignment while the member has locks there. When the member is
// to leave the partition, the response to a save says so, and the member gets no new records.
//
// Dead letters are written in a transaction together with the state that no longer has their
// records (letters.go). A redrive puts them into the group's retry topic. That has a second queue
// on the leader of the source, whose records go out under their original offsets.
//
// With strict order, a key waits until its letters have left both topics (waiting.go), and for its
// earlier records in other partitions (growth.go). Retention waits for such a queue (listing.go).
//
// docs/contribute/order.md follows an order through these steps.
package share
