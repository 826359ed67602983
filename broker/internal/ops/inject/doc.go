// Package inject is a broker's part of the faults that internal/api/fault drives.
//
// Only the brokers of `teralog dev` and sim/teralogtest have a Service. The others install
// none of its hooks and ignore its item in the metadata. It never runs in the simulator, so
// each request gets a goroutine and may block.
package inject
