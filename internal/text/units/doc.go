// Package units parses and formats the sizes, durations and times that people type.
//
// Topic settings are stored and sent as text, so brokers, clients and the command line
// must read the same text as the same number. A text that parses keeps its meaning in
// later releases. Parsing what a Format function wrote returns the original value.
package units
