// Package fault drives the faults of sim/teralogtest and `teralog dev fault`.
//
// A Cluster sends Requests to the brokers, where broker/internal/ops/inject serves them. A
// broker has that service only if it was given a Host, which no setting or request can do.
// The State is one item of the cluster's metadata, so a fault fires once whichever broker
// meets it, and survives kills and restarts.
package fault
