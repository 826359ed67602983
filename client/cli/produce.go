package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// maxLine is the longest input line, in bytes, inclusive: no record is larger.
const maxLine = 16 << 20

// maxComplaints bounds the failures that are told one by one.
const maxComplaints = 10

// A source makes one record of each line.
type source struct {
	format      string // lines or jsonl
	topic       string
	delimiter   string // between key and value; "": no key in the line
	key         []byte
	headers     []wire.Header
	partition   int // -1: by key
	emptyIsNull bool
}

func (s *source) record(text []byte) (client.Record, error) {
	r := client.Record{Topic: s.topic, Key: s.key, Headers: s.headers}
	if s.partition >= 0 {
		r.Partition, r.Pinned = int32(s.partition), true
	}
	if s.format == "jsonl" {
		l, hasTime, err := parseLine(text)
		if err != nil {
			return r, err
		}
		r.Key, r.Value = l.Key, l.Value
		r.Headers = append(l.Headers, s.headers...)
		if hasTime {
			r.Time = time.UnixMilli(l.Time)
		}
		if s.key != nil {
			r.Key = s.key
		}
	} else {
		r.Value = text
		if s.delimiter != "" {
			var ok bool
			if r.Key, r.Value, ok = bytes.Cut(text, []byte(s.delimiter)); !ok {
				return r, fmt.Errorf("no %q between key and value", s.delimiter)
			}
		}
	}
	if s.emptyIsNull && len(r.Value) == 0 {
		r.Value = nil
	}
	return r, nil
}

const produceHelp = `Usage: teralog produce TOPIC [flags]

Writes a record for each line of standard input, or of a file, and tells where
each lies once it is acknowledged. After Ctrl-C the lines already taken have 5
seconds to be delivered; it tells which was the last, and ends with status 130.

  echo hello | teralog produce greetings
  teralog produce orders -K : -H tenantId=7 <orders.txt
  teralog consume orders --until-end -o jsonl | teralog produce copy --input jsonl -q
`

// Produce is the command `teralog produce`.
func Produce(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(produceHelp, out)
	s := &source{}
	var headers list
	key := f.String("k", "", "key of every record")
	f.StringVar(&s.delimiter, "K", "", "what separates key and value in a line")
	f.Var(&headers, "H", "a header of every record, key=value; may be repeated")
	f.IntVar(&s.partition, "p", -1, "partition of every record (by default the key's hash chooses)")
	f.BoolVar(&s.emptyIsNull, "Z", false, "an empty value is null")
	codec := f.String("z", "none", "compression: none, gzip, snappy or zstd")
	acks := f.String("acks", "all", "who must have a record: 0 (nobody is asked), 1 (the leader) or all")
	f.StringVar(&s.format, "input", "lines", "lines, or jsonl as consume -o jsonl prints it")
	file := f.String("file", "", "read this file instead of standard input")
	f.formats("text", "jsonl")
	quiet := f.Bool("q", false, "print nothing")
	timeout := f.Duration("delivery-timeout", 2*time.Minute, "how long to try to deliver a record")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		s.topic = args[0]
		if f.isSet("k") {
			s.key = []byte(*key)
		}
		if err := errors.Join(oneOf("--input", s.format, "lines", "jsonl"), oneOf("--acks", *acks, "0", "1", "all")); err != nil {
			return err
		}
		for _, h := range headers {
			k, v, ok := strings.Cut(h, "=")
			if !ok {
				return usageError("-H %q is not of the form key=value", h)
			}
			s.headers = append(s.headers, wire.Header{Key: []byte(k), Value: []byte(v)})
		}
		o := client.ProducerOptions{DeliveryTimeout: *timeout}
		switch *acks {
		case "0":
			o.Acks = client.AcksNone
		case "1":
			o.Acks = client.AcksLeader
		}
		var err error
		if o.Codec, err = wire.ParseCodec(*codec); err != nil {
			return usageError("-z: %w", err)
		}
		n, err := c.Partitions(ctx, s.topic)
		if err != nil {
			return err
		}
		if f.isSet("p") && s.partition < 0 || s.partition >= int(n) {
			return usageError("-p %d: topic %s has partitions 0 to %d", s.partition, s.topic, n-1)
		}
		size := int64(0)
		if *file != "" {
			opened, err := os.Open(*file)
			if err != nil {
				return err
			}
			defer opened.Close()
			if st, err := opened.Stat(); err == nil {
				size = st.Size()
			}
			in = opened
		} else {
			in = interruptible(ctx, in)
		}
		p, err := c.NewProducer(o)
		if err != nil {
			return usageError("%w", err)
		}
		defer p.Close()
		d := newDelivery(out, notes, f.format, *quiet)
		taken, err := d.send(ctx, p, s, in, newProgress(notes, "sent", size))
		undelivered := d.end()
		if ctx.Err() != nil { // even if the input ended: in a pipeline the same Ctrl-C ends its writer
			return &exitError{exitInterrupted, errors.Join(fmt.Errorf("interrupted after line %d; what follows was not sent", taken), undelivered)}
		}
		return errors.Join(err, undelivered)
	})
}

// A delivery follows records to their outcome and prints it. Callbacks hand
// outcomes to one goroutine, which writes them out as soon as none is waiting.
type delivery struct {
	notes    io.Writer
	outcomes chan outcome
	done     chan struct{}
	print    func(*bufio.Writer, outcome)
	out      *bufio.Writer

	good, bad int64
	first     error // why the first one failed
}

type outcome struct {
	line int64
	ack  client.Ack
	err  error
}

func newDelivery(out, notes io.Writer, format string, quiet bool) *delivery {
	d := &delivery{notes: notes, outcomes: make(chan outcome, 4096), done: make(chan struct{}), out: bufio.NewWriterSize(out, 64<<10)}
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
	case d.bad <= maxComplaints:
		fmt.Fprintf(d.notes, "line %d: %v\n", o.line, o.err)
	case d.bad == maxComplaints+1:
		fmt.Fprintln(d.notes, "more failed, which is not told line by line")
	}
}

func printText(w *bufio.Writer, o outcome) {
	if o.ack.Offset < 0 {
		fmt.Fprintf(w, "%s/%d\n", o.ack.Topic, o.ack.Partition)
		return
	}
	fmt.Fprintf(w, "%s/%d@%d\n", o.ack.Topic, o.ack.Partition, o.ack.Offset)
}

func printJSON(w *bufio.Writer, o outcome) {
	b := w.AvailableBuffer()
	b = append(b, `{"line":`...)
	b = strconv.AppendInt(b, o.line, 10)
	b = append(b, `,"topic":`...)
	b = appendJSONString(b, []byte(o.ack.Topic))
	b = append(b, `,"partition":`...)
	b = strconv.AppendInt(b, int64(o.ack.Partition), 10)
	b = append(b, `,"offset":`...)
	b = strconv.AppendInt(b, int64(o.ack.Offset), 10)
	w.Write(append(b, "}\n"...))
}

// scanLine is a bufio.SplitFunc of lines that end in \n. A \r before it is part
// of the record: what is read back is what was given.
func scanLine(b []byte, atEnd bool) (advance int, line []byte, err error) {
	if i := bytes.IndexByte(b, '\n'); i >= 0 {
		return i + 1, b[:i], nil
	}
	if atEnd && len(b) > 0 {
		return len(b), b, nil
	}
	return 0, nil, nil
}

// lastFlush is how long records already read may take to be delivered after an
// interrupt. Only tests change it.
var lastFlush = 5 * time.Second

// send gives every line to p, until ctx ends, and returns how many it took once
// all of them have an outcome. A line that is no record is told and counted, and
// the rest goes on. The error is that of the input.
func (d *delivery) send(ctx context.Context, p *client.Producer, s *source, in io.Reader, progress *progress) (n int64, err error) {
	defer progress.end()
	sending, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	grace := lastFlush
	defer context.AfterFunc(ctx, func() { time.AfterFunc(grace, giveUp) })()

	lines := bufio.NewScanner(in)
	lines.Split(func(b []byte, atEnd bool) (int, []byte, error) {
		// A Scanner is at its end after a failed read, too, maybe in mid-line.
		return scanLine(b, atEnd && lines.Err() == nil)
	})
	lines.Buffer(make([]byte, 64<<10), maxLine+1)
	for lines.Scan() && ctx.Err() == nil {
		n++
		text := lines.Bytes()
		progress.add(1, int64(len(text)+1))
		if s.format == "jsonl" && len(text) == 0 {
			continue
		}
		r, err := s.record(text)
		if err == nil {
			line := n
			err = p.ProduceAsync(sending, r, func(a client.Ack, err error) { d.outcomes <- outcome{line, a, err} })
		}
		if err != nil {
			d.outcomes <- outcome{line: n, err: err}
		}
	}
	p.Flush(sending) // what it gives up on, Close fails
	p.Close()        // now every callback was called
	switch {
	case errors.Is(lines.Err(), bufio.ErrTooLong):
		return n, fmt.Errorf("line %d is longer than %s; what follows was not sent", n+1, wire.FormatSize(maxLine))
	case lines.Err() != nil:
		return n, fmt.Errorf("after line %d: %w", n, lines.Err())
	}
	return n, nil
}

// end prints what is left and says how it went.
func (d *delivery) end() error {
	close(d.outcomes)
	<-d.done
	if err := d.out.Flush(); err != nil {
		return err
	}
	switch {
	case d.bad == 0:
		return nil
	case d.good == 0:
		return fmt.Errorf("none of %d records was acknowledged; the first: %w", d.bad, d.first)
	}
	return &exitError{exitPartly, fmt.Errorf("%d records were acknowledged, %d were not", d.good, d.bad)}
}
