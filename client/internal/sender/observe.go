package sender

import "time"

// A Result is that of one attempt to store a batch, or the final one.
type Result struct {
	Final     bool
	Topic     string
	Partition int32
	Records   int
	Bytes     int // of an attempt
	Took      time.Duration
	Err       error
}

// observe completes r, the result of something that began at start, and reports it.
func (s *Sender) observe(b *batch, start time.Duration, r Result) {
	if s.config.Observe == nil || r.Final && b.abandoned { // its stand-in has been reported
		return
	}
	r.Topic, r.Partition, r.Records, r.Took = b.queue.topic.name, b.queue.id.Partition, int(b.count), s.now()-start
	if !r.Final {
		r.Bytes = b.bytes()
	}
	s.config.Observe(r)
}
