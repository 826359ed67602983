// Package metrics writes the Prometheus text format, and collects the metrics
// of the process, the transport, the partitions and the data directories.
// Features write their own metrics to the same Writer.
package metrics
