// Package recordfilter names the fields of a record, and selects records by them. The commands,
// the console and HTTP share it, for stored records, dead letters and delayed records.
//
// A condition is true, false or undecided. It is undecided if it needs the content of bytes that
// cannot be decoded or parsed. Such a record is never selected, and the caller gets an error for it.
package recordfilter
