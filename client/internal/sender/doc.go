// Package sender is the inside of a producer: it batches records, sends them to their
// leaders, retries, and runs their callbacks.
//
// A record moves through these files:
//
//	accept, bulk   wait for metadata and buffer space, for one record or many
//	place, topic   choose the partition, and encode into its open batch
//	queue          order, sequence numbers and retries of one partition
//	schedule       when a broker's batches become a request
//	link, request  send it and apply the response
//	deliver        run the callbacks and free the buffer space
//
// Each accepted record gets exactly one result, in the order of its partition. Callbacks
// run one at a time, and never inside Enqueue or EnqueueAll.
//
// A sender has one goroutine per broker, and one for maintenance, which starts short-lived
// ones to fetch metadata and producer ids. To save a wake-up, the goroutine that adds a
// record or reads a response may claim the next request and send it. A link has one claim
// at a time, so requests cannot overtake each other.
//
// Sender.mu guards all mutable state. It is locked where a goroutine enters: in the accept
// functions, the loops, the timers, request.finish and the exported methods. Compression,
// network I/O and callbacks run without it.
package sender
