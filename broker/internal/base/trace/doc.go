// Package trace exports sampled request spans by OTLP/HTTP with JSON encoding.
//
// Requests only put spans in a bounded queue. If the collector is slow or down,
// the exporter retries as OTLP prescribes, and spans beyond the queue are dropped
// and counted.
package trace
