package events

import (
	"log/slog"

	"github.com/teralog/teralog/mem"
)

// A Recorder adds events to its Buffer at the current time. It is safe for concurrent use.
type Recorder struct {
	Buffer
	Now func() mem.Now
	// Inline, if set, receives each event within Record. It replaces Start in a manual broker.
	Inline *slog.Logger
}

// Record notes something that an operator may act on. It never blocks.
func (r *Recorder) Record(kind Kind, fields ...slog.Attr) {
	r.Add(kind, fields, r.Now())
	if r.Inline != nil {
		r.Log(r.Inline)
	}
}

// HandshakeFailed records a connection that a listener closed before its first request.
func (r *Recorder) HandshakeFailed(reason, remote string, err error) {
	r.Record(ClientRefused, slog.String("reason", reason), slog.String("remote", remote), slog.Any("err", err))
}
