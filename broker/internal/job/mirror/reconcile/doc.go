// Package reconcile does a mirror's work on the controller. In each round a Reconciler takes the steps of
// the record's stage, and stores the next stage once they have succeeded.
//
// A running mirror follows the source's topics, settings and rights, and the offsets that no cut covers.
// While the cuts cover all topics, a round follows only the changes of the metadata (changes.go).
// Erasures are followed beside the rounds (erasures.go).
// Delay topics get empty twins in place of copies (delay_topics.go).
//
// A planned promotion seals the source, drains it and waits for its last cut. Once it can no longer be
// cancelled it takes over the delayed records, and only then makes the copies writable (promotion.go).
// Kafka cannot be sealed, so there a promotion checks that the source stands still (kafka_promote.go).
// A failback turns a writable topic into a copy again, from where the two histories part (failback*.go).
//
// Dry runs are rounds that change nothing (plan*.go).
package reconcile
