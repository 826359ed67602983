// Package fetchsession keeps the state of Kafka's incremental fetches (KIP-227).
//
// A session belongs to one connection, so no client can use or evict another's. Each
// partition in it is either due, and read by the next fetch, or caught up and watched
// by a dataplane.Session, which adds it to a fetch when it changes.
package fetchsession
