// Package statefile encodes the small files of a data directory that are always
// replaced as a whole, and decides from them how the last run ended. It does no
// I/O: package storage reads and writes the files and orders the fsyncs.
//
// Invariants:
//   - A file is used completely or not at all. Decoders accept any input and
//     reject damage with wire.ErrCorrupt.
//   - An intact file of an unknown version is ErrNewer, never damage, so an older
//     binary does not "repair" it.
//   - Equal values have equal encodings, and a released layout never changes.
package statefile
