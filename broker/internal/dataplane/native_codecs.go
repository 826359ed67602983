package dataplane

import "github.com/teralog/teralog/wire"

// convertToNativeCodecs decompresses a response if it holds a batch in one of the
// codecs that only Kafka producers write, or an empty one.
func (f *Fetch) convertToNativeCodecs() {
	f.NativeCodecsOnly = false
	window := Buffers.Get(4 << 10)
	for i := range f.spans {
		if f.spans[i].needsConversion(window.B) {
			f.Form, f.NativeCodecsOnly = Plain, true
			break
		}
	}
	window.Release()
	f.convert()
}

// needsConversion walks the batch headers of s, reading them through window. It
// returns true for unreadable bytes too, whose error decompress then reports.
func (s *span) needsConversion(window []byte) bool {
	var rest []byte
	for at := int64(0); at < s.Len; {
		if len(rest) < wire.HeaderSize {
			n, _ := s.R.ReadAt(window[:min(int64(len(window)), s.Len-at)], s.Off+at)
			rest = window[:n]
		}
		header := wire.Batch(rest)
		if len(header) < wire.HeaderSize || header.Len() < wire.HeaderSize || !header.Codec().Known() || header.Count() == 0 {
			return true
		}
		at, rest = at+int64(header.Len()), rest[min(header.Len(), len(rest)):]
	}
	return false
}

// hideEmpty marks the empty batches that compaction leaves as control batches.
// Version 0 clients skip those, but can loop for ever on an empty data batch.
func hideEmpty(batches []byte) {
	for b, err := range wire.Batches(batches) {
		if err == nil && b.Count() == 0 {
			b.MarkControl()
		}
	}
}
