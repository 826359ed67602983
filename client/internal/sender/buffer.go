package sender

// A buffer accounts for the records whose callbacks have not run. Sender.mu guards it.
type buffer struct {
	limit, used int64  // bytes, as Cost counts them
	freed       signal // after each group of callbacks
	emptied     signal // when used is 0 and no callback runs
}

func (b *buffer) space() int64 { return b.limit - b.used }

// A signal wakes the goroutines that wait for an event, and costs nothing while none does.
type signal struct{ c chan struct{} }

// next returns a channel that the next broadcast closes.
func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) broadcast() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
