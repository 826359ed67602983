// Package longlink is a loopback TCP proxy that behaves like a link between
// regions: it delays bytes, and bounds those in flight on each connection.
package longlink
