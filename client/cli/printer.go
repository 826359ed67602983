package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// A printer filters and prints the records of a consumer.
type printer struct {
	f           *flags
	limit       int64 // 0: none
	template    string
	key         *string // nil: any
	selector    *recordSelector
	csv         *csvFormat
	skipCorrupt bool
	withTopic   bool // the text format names the topic
	isEndless   bool // only an interrupt or the limit ends the command

	format   formatter
	out      *bufio.Writer
	progress *progress
	search   *searchProgress
	printed  int64
	record   recordfilter.Record // the one that selector has seen last
}

// newPrinter adds the flags that select and format records. Call open once they
// are parsed.
func newPrinter(f *flags) *printer {
	p := &printer{f: f, selector: newRecordSelector(f, recordfilter.Stored)}
	f.formats("text", "raw", "jsonl", "csv")
	p.csv = newCSVFormat(f, recordfilter.Stored, "topic,partition,offset,time,key,value")
	f.Int64Var(&p.limit, "n", 0, "stop after printing this many records")
	f.StringVar(&p.template, "f", "", "print each record with this template; see above")
	f.BoolVar(&p.skipCorrupt, "skip-corrupt", false, "skip damaged batches and report their offsets")
	f.Func("key", "print only records with this key", func(s string) error { p.key = &s; return nil })
	f.Func("header", "print only records with this header, as key=value or key; may be repeated", func(s string) error {
		h, err := parseHeaders(list{s})
		if err != nil {
			h = []wire.Header{{Key: []byte(s)}}
		}
		p.selector.Filter = append(p.selector.Filter, recordfilter.Header(string(h[0].Key), h[0].Value))
		return nil
	})
	f.keyHexFlag("key")
	f.Alias("n", "num", "max-messages")
	f.Alias("f", "format")
	f.Alias("key", "k")
	f.Alias("header", "H")
	return p
}

func (p *printer) open(ctx context.Context) (err error) {
	switch {
	case p.limit < 0:
		return usageError("-n %d: must not be negative", p.limit)
	case p.template == "json": // as rpk spells it
		p.f.format = "json"
		fallthrough
	case p.template == "":
		format := recordFormat{p.f.format, fieldFormatterFor(p.f.out), &p.selector.decoder}
		p.format = func(dst []byte, m *client.Message) []byte {
			if p.withTopic && p.f.format == "text" {
				dst = append(append(dst, m.Topic...), '/')
			}
			return format.appendRecord(dst, m)
		}
	case p.f.IsSet("o"):
		return usageError("-f and -o both set the output format; use one")
	default:
		p.format, err = parseFormat(p.template, &p.selector.decoder)
	}
	p.out = bufio.NewWriterSize(&interruptibleWriter{ctx: ctx, w: p.f.out}, 256<<10)
	p.progress = newProgress(p.f.notes, "read", 0)
	if isTerminal(p.f.out) { // the records themselves show progress
		p.progress = newProgress(io.Discard, "read", 0)
	}
	if p.key != nil {
		p.selector.Filter = append(p.selector.Filter, p.f.keyCondition(*p.key))
	}
	heading, csvErr := p.csv.open()
	p.out.Write(heading) // Flush returns the error
	return cmp.Or(err, csvErr, p.selector.open(ctx, p.f))
}

// render appends a record in the output format, unless the filter leaves it out.
func (p *printer) render(dst []byte, m *client.Message) (_ []byte, selected bool, err error) {
	p.record = recordfilter.Record{Record: m.Record, Topic: m.Topic, Partition: m.Partition}
	switch selected, err = p.selector.selects(&p.record); {
	case !selected:
	case p.csv.writer != nil:
		dst, err = p.csv.appendRow(dst, p.selector, &p.record)
	default:
		dst = p.format(dst, m)
	}
	return dst, selected && err == nil, err
}

func (p *printer) done() bool { return p.limit > 0 && p.printed == p.limit }

// delegatedFilters returns the filters for the brokers to apply, each in a pass of its own. A nil
// filter reads everything. A pass takes one form of the key, so an endless read cannot leave
// several forms to the brokers.
func (p *printer) delegatedFilters(topics []string) (all []*wire.Filter, _ error) {
	filters, err := p.selector.Delegated(p.selector.Decoder, topics...)
	if err != nil {
		return nil, keysUnknown(err)
	}
	if p.isEndless && len(filters) > 1 {
		filters = []wire.Filter{p.selector.DelegatedHeaders()}
	}
	if filters[0].IsZero() {
		return []*wire.Filter{nil}, nil
	}
	p.progress = newProgress(io.Discard, "read", 0)
	if isTerminal(p.f.notes) {
		p.search = &searchProgress{w: p.f.notes}
	}
	for i := range filters {
		all = append(all, &filters[i])
	}
	return all, nil
}

// write prints the records that match, up to the limit, and flushes them.
func (p *printer) write(records []client.Message) error {
	undecided := p.selector.Undecided.Records
	for i := 0; i < len(records) && !p.done(); i++ {
		p.progress.add(1, 0)
		text, selected, err := p.render(p.out.AvailableBuffer(), &records[i])
		if err != nil {
			return cmp.Or(p.out.Flush(), err)
		}
		if selected {
			p.printed++
			p.out.Write(text) // Flush returns the error
		}
	}
	if undecided == 0 && p.selector.Undecided.Records > 0 && p.isEndless {
		fmt.Fprintf(p.f.notes, "warning: the fields of some records cannot be read: %s\n", printable(p.selector.Undecided.Why))
	}
	return p.out.Flush()
}

// run prints until the consumer's ranges end, the limit is reached or ctx ends.
func (p *printer) run(ctx context.Context, x *client.Consumer) error {
	defer p.progress.end()
	for !p.done() {
		records, err := p.search.poll(ctx, x)
		switch {
		case errors.Is(err, client.ErrEnd):
			return nil
		case err != nil:
			err = p.maybeSkip(ctx, err, x.Seek)
		default:
			err = p.write(records)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// maybeSkip seeks past the damaged offsets that err names, if the user asked for
// that. Otherwise it returns err.
func (p *printer) maybeSkip(ctx context.Context, err error, seek func(context.Context, string, int32, client.Position) error) error {
	bad, ok := errors.AsType[*client.FetchError](err)
	switch {
	case !ok || bad.To <= bad.Offset:
		return err
	case !p.skipCorrupt:
		return fmt.Errorf("%w; --skip-corrupt continues after them", err)
	}
	fmt.Fprintf(p.f.notes, "skipped: %v\n", err)
	return seek(ctx, bad.Topic, bad.Partition, client.At(bad.To))
}
