// Package retry decides whether and when a client repeats a request.
//
// It has no state. An error counts as definite only if the broker or the transport
// guarantees that the attempt had no effect.
package retry
