// Package native serves Teralog's own protocol, as package kafka serves Kafka's.
//
// A client's request is authenticated and admitted (server.go), decoded, and passed to
// package ops, which authorizes, audits and serves it (routes.go).
//
// Handlers run on the connection's reader, so they never block. Each request gets exactly
// one response, from whichever goroutine completes it. Produce and fetch reuse their
// state from pools, and must not touch it after the response.
//
// The services' requests between brokers use the same encoding and are routed here too,
// but only on the peer listener, where no quota or ACL applies.
package native
