// Package index implements the sparse offset and time indexes of a segment.
//
//	.index      | rel u32 | pos u32 |
//	.timeindex  | maxTime i64 | maxAppend i64 | rel u32 | 0 u32 |
//
// Both files have entries for the same batches: the segment's first, then each one
// that starts at least an interval after the previous entry. A lookup finds the last
// entry at or before its target, and the caller reads batch headers from there. The
// files of a sealed segment end in a Trailer. Package storage opens, maps and syncs
// the files.
//
// Invariants:
//   - A copy of an Index is a snapshot. Later changes to the original never touch
//     memory that the copy can read, so readers need no lock.
//   - An entry's times cover only the batches before it. They never decrease, so
//     binary search works however disordered the records' times are.
//   - Add makes no system call. Entries stay in memory until they fill a page.
//   - An index can always be rebuilt from batch headers. A failed write or a fault
//     in a mapped page costs time and loses nothing.
package index
