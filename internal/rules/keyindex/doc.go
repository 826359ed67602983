// Package keyindex finds the parts of a log that may hold a key or a header value.
//
// An index is a sequence of chunks, each for a run of batches. A chunk divides its run into
// blocks of about 64 KiB, and stores a short hash of each term, that is each key or header
// value, with the number of its block. So it may name a block in vain, but omits none.
//
//	chunk   | head | table | buckets |
//	head    | "TLk1" | CRC u32 | table CRC u32 | table bytes u32 | bucket bytes u32 | terms u32 |
//	        | from i64 | to i64 | position i64 | log bytes u32 | last batch: bytes u32, header CRC u32 |
//	table   | keys bool | headers string | hash bits u8 | bucket bits u8 | Rice bits u8 |
//	        | [](offsets, bytes, opaque bool) of the blocks | (terms, bytes, CRC u32) of each bucket |
//	bucket  | Rice codes of the gaps between the ascending values hash × blocks + block |
//
// Numbers without a type are unsigned varints. The leading bits of a hash choose its bucket,
// so a query reads a head, a table and one bucket of each chunk, and keeps nothing in memory.
// Everything read has a checksum; damage is reported as wire.ErrCorrupt.
//
// The package opens no file. Package storage keeps the indexes of segments, and the
// broker's tier those of uploaded objects.
package keyindex
