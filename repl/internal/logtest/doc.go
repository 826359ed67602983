// Package logtest gives the tests of repl's internal packages a log on an in-memory
// disk, a manual runtime, and a stand-in for the event loop.
package logtest
