// Package recordjson reads and writes records as JSON, for the command line and
// the HTTP API. Every record that it writes reads back unchanged, unless it is decoded.
package recordjson
