// Package mirrorcheck holds the queries and reports of wire.CheckMirrorRequest, and the
// rules by which a copy is compared with its source.
//
// A broker reads the same offsets from both clusters, one page at a time, and keeps nothing
// between pages. The client adds the pages of a partition up in a Tally.
//
// It stays outside internal/api because released types of package client are aliases of its own.
package mirrorcheck
