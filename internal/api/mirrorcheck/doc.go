// Package mirrorcheck holds the queries and reports of wire.CheckMirrorRequest, and the
// rules by which a copy is compared with its source.
//
// A broker reads the same offsets from both clusters, one page at a time, and keeps nothing
// between pages. The client adds the pages of a partition up in a Tally.
package mirrorcheck
