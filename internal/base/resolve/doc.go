// Package resolve looks up the name of an address before the time-out of its dial begins.
package resolve
