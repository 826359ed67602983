// Package overrides changes brokers' settings at run time. Overrides are kept in the
// metadata, so they survive restarts and reach brokers that were down. That of a node wins
// over that of the cluster, which wins over the broker's own configuration.
package overrides
