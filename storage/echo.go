package storage

import "sync"

// An echo keeps the bytes that ReadNow read last in one data directory. All readers that
// one append has woken ask for the same, one after the other, and each read is two system
// calls. A range is known by its View: other bytes in its place come with another one.
//
// Nobody waits for it: who finds it in use does without.
type echo struct {
	mu    sync.Mutex
	v     *View
	off   int64 // in the active segment of v
	bytes []byte
}

// maxEcho bounds the bytes kept, inclusive: to copy more is too dear for a lone reader.
const maxEcho = 4 << 10

// repeat fills p, which is as long as r, if r is what was kept.
func (e *echo) repeat(r *Range, p []byte) bool {
	if len(p) > maxEcho || !e.mu.TryLock() {
		return false
	}
	defer e.mu.Unlock()
	same := e.v == r.v && e.off == r.Off && len(e.bytes) == len(p)
	if same {
		copy(p, e.bytes)
	}
	return same
}

// keep copies p, the bytes of r.
func (e *echo) keep(r *Range, p []byte) {
	if len(p) <= maxEcho && e.mu.TryLock() {
		e.v, e.off, e.bytes = r.v, r.Off, append(e.bytes[:0], p...)
		e.mu.Unlock()
	}
}
