// Package nodetest runs one node's metadata and replicas on an in-memory disk with a
// manual clock. It has no listeners and no services, so a test adds just its own.
package nodetest
