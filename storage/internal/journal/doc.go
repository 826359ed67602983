// Package journal encodes and decodes the two files of a data directory's journal.
// It opens no file.
//
// A file is a header page followed by rounds, each written and synced at once. Rounds
// are numbered across both files and begin at page boundaries, so that no write
// touches an earlier round. The header is round 0. A round is split into sectors:
//
//	sector  | CRC u32 | round u64 | index u24 | overlap u8 | body length u32 | 492 bytes of body |
//	header  | "TLj1" | file size i64 | first live round u64 |
//	entry   | topic u64 | partition i32 | segment base i64 | position u32 | length u32 | batches |
//
// Files are overwritten in place, and a disk writes a sector whole or not at all. So a
// power cut leaves only zeroed and valid sectors. A few rounds may be written at once, and
// each states that all below its number less its overlap were durable when it began. Only
// the others may be incomplete. Anything else is damage.
//
// Record bytes never begin a sector and cannot pose as a round.
package journal
