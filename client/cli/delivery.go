package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordjson"
)

// maxComplaints bounds the failures that are reported one by one.
const maxComplaints = 10

// A delivery follows records to their outcome and prints it. Callbacks hand
// outcomes to one goroutine, which writes them out as soon as none is waiting.
type delivery struct {
	notes    io.Writer
	outcomes chan outcome
	json     bool // failures are reported as JSON
	quiet    bool
	atomic   bool // all or nothing
	done     chan struct{}
	print    func(*bufio.Writer, outcome)
	out      *bufio.Writer

	good, bad int64
	first     error // why the first one failed
}

type outcome struct {
	line  int64
	ack   client.Ack
	delay *client.DelayID // of a record that was scheduled
	err   error
}

func newDelivery(out, notes io.Writer, format string, quiet bool) *delivery {
	d := &delivery{notes: notes, quiet: quiet, json: format == "json", outcomes: make(chan outcome, 4096), done: make(chan struct{}), out: bufio.NewWriterSize(out, 64<<10)}
	switch {
	case quiet:
		d.print = func(*bufio.Writer, outcome) {}
	case format != "text":
		d.print = printJSON
	default:
		d.print = printText
	}
	go d.run()
	return d
}

func (d *delivery) run() {
	defer close(d.done)
	for o := range d.outcomes {
		if o.err == nil {
			d.good++
			d.print(d.out, o)
		} else {
			d.complain(o)
		}
		if len(d.outcomes) == 0 {
			d.out.Flush()
		}
	}
}

func (d *delivery) complain(o outcome) {
	d.bad++
	if d.first == nil {
		d.first = o.err
	}
	switch {
	case d.json:
		writeJSONError(d.notes, jsonError{Line: o.line}, o.err)
	case d.bad <= maxComplaints:
		fmt.Fprintf(d.notes, "line %d: %v\n", o.line, o.err)
	case d.bad == maxComplaints+1:
		fmt.Fprintln(d.notes, "more failed; they are only counted")
	}
}

func printText(w *bufio.Writer, o outcome) {
	if o.delay != nil {
		fmt.Fprintf(w, "%s\t%s/%d\t%s\n", o.delay, o.ack.Topic, o.ack.Partition, formatTime(o.delay.Due))
		return
	}
	if o.ack.Offset < 0 {
		fmt.Fprintf(w, "%s/%d\n", o.ack.Topic, o.ack.Partition)
		return
	}
	note := ""
	if o.ack.Repeat {
		note = "\trepeat"
	}
	fmt.Fprintf(w, "%s/%d@%d%s\n", o.ack.Topic, o.ack.Partition, o.ack.Offset, note)
}

func printJSON(w *bufio.Writer, o outcome) {
	b := w.AvailableBuffer()
	b = append(b, `{"line":`...)
	b = strconv.AppendInt(b, o.line, 10)
	b = append(b, `,"topic":`...)
	b = recordjson.AppendString(b, []byte(o.ack.Topic))
	b = append(b, `,"partition":`...)
	b = strconv.AppendInt(b, int64(o.ack.Partition), 10)
	if o.delay != nil {
		b = fmt.Appendf(b, `,"id":"%s","deliver_at":%d`, o.delay, o.delay.Due)
	} else {
		b = strconv.AppendInt(append(b, `,"offset":`...), int64(o.ack.Offset), 10)
	}
	if o.ack.Repeat {
		b = append(b, `,"repeat":true`...)
	}
	w.Write(append(b, "}\n"...))
}

// send gives every line to a sink, until ctx ends, flushes it and returns the
// number of the last line. A bad line is reported and skipped, except that it ends
// an atomic delivery with its error. Other errors are those of the input.
func (d *delivery) send(ctx, sending context.Context, to sink, s *source, in recordReader, progress *progress) (n int64, err error) {
	defer progress.end()
	defer to.flush(sending)
	for ctx.Err() == nil {
		var text []byte
		text, err = in.Next()
		if bad := badRecord(err); bad != nil {
			if n, err = in.Line(), nil; d.atomic {
				return n, fmt.Errorf("line %d: %w", n, bad)
			}
			d.outcomes <- outcome{line: n, err: bad}
			continue
		}
		if err != nil || ctx.Err() != nil {
			break
		}
		line := in.Line()
		n = line
		progress.add(1, int64(len(text)+1))
		if s.skips(text) {
			continue
		}
		s.warnEncoding(d.notes, line, text)
		r, err := s.record(text)
		if err == nil {
			err = to.add(sending, line, r)
		}
		if err != nil && d.atomic {
			return n, fmt.Errorf("line %d: %w", line, err)
		}
		if err != nil {
			d.outcomes <- outcome{line: line, err: err}
		}
		if errors.Is(err, context.DeadlineExceeded) { // no broker responds, and the next lines would wait as long
			return n, fmt.Errorf("gave up at line %d; what follows was not sent: %w", line, err)
		}
	}
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// close prints what is left.
func (d *delivery) close() error {
	close(d.outcomes)
	<-d.done
	return d.out.Flush()
}

// end is close, and says how it went.
func (d *delivery) end() error {
	if err := d.close(); err != nil {
		return err
	}
	switch {
	case d.bad == 0:
		return nil
	case d.good == 0:
		return fmt.Errorf("none of %d records was acknowledged; the first: %w", d.bad, d.first)
	}
	return &exitError{Code: exitPartly, Err: fmt.Errorf("%d records were acknowledged, %d were not", d.good, d.bad)}
}
