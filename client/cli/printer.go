package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// A printer filters and prints the records of a consumer.
type printer struct {
	f           *flags
	limit       int64 // 0: none
	template    string
	filter      wire.Filter
	framedKeys  [][]byte // further stored forms of filter.Key
	decoder     recordDecoder
	skipCorrupt bool
	withTopic   bool // the text format names the topic

	format   formatter
	out      *bufio.Writer
	progress *progress
	search   *searchProgress
	printed  int64
}

// newPrinter adds the flags that select and format records. Call open once they
// are parsed.
func newPrinter(f *flags) *printer {
	p := &printer{f: f}
	f.formats("text", "raw", "jsonl")
	f.Int64Var(&p.limit, "n", 0, "stop after printing this many records")
	f.StringVar(&p.template, "f", "", "print each record with this template; see above")
	f.BoolVar(&p.skipCorrupt, "skip-corrupt", false, "skip damaged batches and report their offsets")
	f.Func("key", "print only records with this key", func(s string) error { p.filter.Key = []byte(s); return nil })
	f.Func("header", "print only records with this header, as key=value or key; may be repeated", func(s string) error {
		h, err := parseHeaders(list{s})
		if err != nil {
			h = []wire.Header{{Key: []byte(s)}}
		}
		p.filter.Headers = append(p.filter.Headers, h...)
		return nil
	})
	f.keyHexFlag("key")
	f.addRegistryFlags()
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
		format := recordFormat{p.f.format, fieldFormatterFor(p.f.out), &p.decoder}
		p.format = func(dst []byte, m *client.Message) []byte {
			if p.withTopic && p.f.format == "text" {
				dst = append(append(dst, m.Topic...), '/')
			}
			return format.appendRecord(dst, m)
		}
	case p.f.IsSet("o"):
		return usageError("-f and -o both set the output format; use one")
	default:
		p.format, err = parseFormat(p.template, &p.decoder)
	}
	p.out = bufio.NewWriterSize(&interruptibleWriter{ctx: ctx, w: p.f.out}, 256<<10)
	p.progress = newProgress(p.f.notes, "read", 0)
	if isTerminal(p.f.out) { // the records themselves show progress
		p.progress = newProgress(io.Discard, "read", 0)
	}
	return cmp.Or(err, p.decoder.open(ctx, p.f))
}

// findKeys asks the schema registry how the topics store --key.
func (p *printer) findKeys(topics []string) error {
	if p.filter.Key == nil || p.f.IsSet("key-hex") {
		return nil
	}
	for _, topic := range topics {
		keys, err := p.decoder.decoder.Keys(topic, string(p.filter.Key))
		if err != nil {
			return &exitError{Code: exitUnreachable, Err: fmt.Errorf("cannot tell how %s stores its keys: %v; --key-hex, or --schema-registry '', "+
				"searches for the exact bytes", topic, err)}
		}
		p.framedKeys = append(p.framedKeys, keys...)
	}
	slices.SortFunc(p.framedKeys, bytes.Compare)
	p.framedKeys = slices.CompactFunc(p.framedKeys, bytes.Equal)
	return nil
}

// matches reports whether --key and --header select a record. A framed key matches under any
// schema id, since the key's schema may gain a version while the command runs.
func (p *printer) matches(r *wire.Record) bool {
	filter := p.filter
	if slices.ContainsFunc(p.framedKeys, func(key []byte) bool { return schemaregistry.SameData(key, r.Key) }) {
		filter.Key = nil
	}
	return filter.Matches(r)
}

func (p *printer) done() bool { return p.limit > 0 && p.printed == p.limit }

// delegatedFilters returns the filters for the brokers to apply, each in a pass of its own. A nil
// filter reads everything. A pass takes one form of the key, so an endless read cannot leave
// several forms to the brokers.
func (p *printer) delegatedFilters(endless bool) []*wire.Filter {
	all := []*wire.Filter{{Key: p.filter.Key, Headers: p.filter.Headers}}
	for _, key := range p.framedKeys {
		all = slices.Insert(all, len(all)-1, &wire.Filter{Key: key, Headers: p.filter.Headers})
	}
	if endless && len(all) > 1 {
		all = []*wire.Filter{{Headers: p.filter.Headers}}
	}
	if slices.ContainsFunc(all, func(f *wire.Filter) bool { return f.IsZero() || f.Check() != nil }) {
		return []*wire.Filter{nil}
	}
	p.progress = newProgress(io.Discard, "read", 0)
	if isTerminal(p.f.notes) {
		p.search = &searchProgress{w: p.f.notes}
	}
	return all
}

// write prints the records that match and flushes them. It returns how many
// records it consumed, which is fewer than all only at the limit.
func (p *printer) write(records []client.Message) (n int, err error) {
	for ; n < len(records) && !p.done(); n++ {
		p.progress.add(1, 0)
		if m := &records[n]; p.matches(&m.Record) {
			p.printed++
			p.out.Write(p.format(p.out.AvailableBuffer(), m)) // Flush returns the error
		}
	}
	return n, p.out.Flush()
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
			_, err = p.write(records)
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
