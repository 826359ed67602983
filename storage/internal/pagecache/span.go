package pagecache

// FolioBytes is the largest unit of the page cache. The kernel drops a folio
// completely or not at all.
const FolioBytes = 2 << 20

// A Span is the byte range [From, To) of a file.
type Span struct{ From, To int64 }

// AppendSpan appends s, which follows all of spans, and merges it with the last
// one if they touch.
func AppendSpan(spans []Span, s Span) []Span {
	if n := len(spans); n > 0 && spans[n-1].To == s.From {
		spans[n-1].To = s.To
		return spans
	}
	return append(spans, s)
}

// An Extent is a span of one segment.
type Extent struct {
	Segment any // identifies it to the caller; comparable
	Span
}
