package kafka

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// A fetcher takes fetches through the data plane, one at a time.
type fetcher struct {
	dataplane.Fetch
	reads  []read     // one per position
	failed bool       // as a whole. The data plane may still have the Fetch, so it must be left alone.
	watch  stopwatch  // a copy, since the fetch may outlive a connection that is cut
	events chan error // the argument of Done, or errWoken
}

var errWoken = errors.New("the fetch must be resumed")

// read runs f and sets its reads. If the whole fetch fails, each has that error. The caller
// releases their records, and f.
func (h *fetchHandler) read(f *fetcher) (retryAfter time.Duration) {
	asked := len(f.Positions)
	if err := h.run(f); err != nil {
		f.failed = true
		f.reads = slices.Repeat([]read{{err: err}}, asked)
		return admission.RetryAfter(err)
	}
	files := f.TakeFiles()
	f.reads = slices.Grow(f.reads, len(f.Results))[:len(f.Results)]
	for i := range f.reads {
		r := &f.reads[i]
		r.FetchResult = f.Results[i]
		slices.SortFunc(r.Aborted, byMarker) // a tiered object may list them in another order
		r.records.basic, r.records.aborted = h.basicReader, r.Aborted
		switch {
		case r.Code != wire.CodeOK:
			r.err = r.Code
		case r.Data != nil:
			stored := r.Data
			if h.staysInBatches() && i < asked {
				stored = stored[passedBytes(bytes.NewReader(stored), 0, f.Positions[i].Offset):]
			}
			if len(stored) > 0 {
				r.err = r.records.adopt(stored)
			}
		case r.Bytes > 0:
			file := files[0]
			if h.staysInBatches() && i < asked {
				passed := passedBytes(file.R, file.Off, f.Positions[i].Offset)
				file.Off, file.Len = file.Off+passed, file.Len-passed
			}
			r.records.file, files = file, files[1:]
			r.err = r.records.load(h.data.Responses, h.buffers, h.out.socket.CanSendfile())
		}
	}
	return f.RetryAfter
}

func (h *fetchHandler) run(f *fetcher) error {
	if f.events == nil {
		f.events = make(chan error, 1)
		f.Done = func(err error) { f.events <- err }
		f.Woken = func() { f.events <- errWoken }
		f.Resumed, f.Cancelled = f.watch.restart, h.draining.Done()
	}
	f.Caller, f.ListAborted = h.caller, true
	f.watch, f.Timed = h.watch, h.watch.running()
	h.data.Fetch(&f.Fetch)
	err := h.nextEvent(f)
	for err == errWoken {
		f.Resume()
		err = h.nextEvent(f)
	}
	if err != errClosed {
		h.watch = f.watch
	}
	return err
}

func (h *fetchHandler) nextEvent(f *fetcher) error {
	if h.simulator != nil && !h.simulator.Until(func() bool { return len(f.events) > 0 }) {
		return errClosed
	}
	if len(f.events) > 0 {
		return <-f.events
	}
	select {
	case err := <-f.events:
		return err
	case <-h.cut.Done():
		return errClosed
	}
}

func (f *fetcher) release() {
	if !f.failed {
		f.Release()
	}
}
