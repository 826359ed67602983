// Package faultfs injects disk faults into a real broker process without root: a
// full disk, stalled or failed fsyncs, and power cuts. It journals which bytes are
// durable, so the next process can turn a SIGKILL into a power cut.
package faultfs
