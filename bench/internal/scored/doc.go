// Package scored has a benchmark for each feature of a cluster, such as failover or
// transactions. Each prints its figures beside their targets; a missed target is no error.
package scored
