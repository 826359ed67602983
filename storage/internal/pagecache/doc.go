// Package pagecache holds a log's policies for the page cache and for disk space.
// It tracks byte ranges and makes decisions; package storage opens the files.
//
//	Verified      which bytes may be sent without a CRC check  per segment, any goroutine
//	DropBehind    what to drop behind readers of cold data     per log, any goroutine
//	EvictMark     what to drop behind the writer               per segment, any goroutine
//	Tail          a copy of the newest small writes            per segment, any goroutine
//	Preallocator  how much space to allocate before writes     per log, its owner only
//
// Invariants:
//   - Verified may forget a range, which costs another check. It never contains
//     bytes that this process has neither written nor checked.
//   - All state is bounded, however many readers there are.
//   - No lock is held during I/O.
package pagecache
