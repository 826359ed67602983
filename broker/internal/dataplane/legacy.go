package dataplane

import "github.com/teralog/teralog/wire"

// convertForLegacy decompresses a response if it holds a batch in one of the
// codecs that only Kafka producers write.
func (f *Fetch) convertForLegacy() {
	f.Legacy = false
	window := Buffers.Get(4 << 10)
	for i := range f.spans {
		if f.spans[i].hasKafkaCodec(window.B) {
			f.Form = Plain
			break
		}
	}
	window.Release()
	f.convert()
}

// hasKafkaCodec walks the batch headers of s, reading them through window. It
// returns true for unreadable bytes too, whose error decompress then reports.
func (s *span) hasKafkaCodec(window []byte) bool {
	var rest []byte
	for at := int64(0); at < s.Len; {
		if len(rest) < wire.HeaderSize {
			n, _ := s.R.ReadAt(window[:min(int64(len(window)), s.Len-at)], s.Off+at)
			rest = window[:n]
		}
		header := wire.Batch(rest)
		if len(header) < wire.HeaderSize || header.Len() < wire.HeaderSize || !header.Codec().Known() {
			return true
		}
		at, rest = at+int64(header.Len()), rest[min(header.Len(), len(rest)):]
	}
	return false
}
