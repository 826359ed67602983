package console

import (
	"bytes"
	"io"
	"runtime/pprof"
	"sync"
	"time"
)

// leakProfileLifetime limits how often callers can cause the garbage collection that a profile takes.
const leakProfileLifetime = time.Minute

// A leakProfile caches the stacks of the goroutines that can never wake again.
type leakProfile struct {
	mu    sync.Mutex
	text  []byte
	until time.Duration
}

// writeLeaks shows only functions and lines, and none of their arguments.
func (b *Broker) writeLeaks(w io.Writer) error {
	p := &b.leaks
	p.mu.Lock()
	if now := b.Now().Mono; p.text == nil || now >= p.until {
		var text bytes.Buffer
		pprof.Lookup("goroutineleak").WriteTo(&text, 1) // a buffer cannot fail
		p.text, p.until = text.Bytes(), now+leakProfileLifetime
	}
	text := p.text
	p.mu.Unlock()
	_, err := w.Write(text)
	return err
}
