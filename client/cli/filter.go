package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
)

const filterHelp = `
--filter takes FIELD=TEXT (equals) or FIELD~TEXT (contains), and may be repeated;
a record must match all. FIELD is key, key-hex, value, header.NAME, topic,
partition, offset, time, a dead letter's reason, or key.PATH or value.PATH for a
member of JSON, such as value.customer.id. Plain TEXT is searched for in key,
value and reason. With --schema-registry, key and value also match as they are
decoded. If the fields of a record cannot be read, the command fails.
`

// A recordSelector applies --filter to the records of a command. It is not safe for concurrent use.
type recordSelector struct {
	recordfilter.Selector
	decoder recordDecoder
}

// newRecordSelector adds --filter and the registry's flags. Call open once they are parsed.
func newRecordSelector(f *flags, kind recordfilter.Kind) *recordSelector {
	s := new(recordSelector)
	f.Func("filter", "only records that match; see above; may be repeated", func(text string) error {
		c, err := recordfilter.Parse(kind, text)
		s.Filter = append(s.Filter, c)
		return err
	})
	f.addRegistryFlags()
	return s
}

func (s *recordSelector) open(ctx context.Context, f *flags) error {
	err := s.decoder.open(ctx, f)
	s.Decoder = s.decoder.decoder
	return err
}

func (s *recordSelector) close() { s.decoder.close() }

// selects is Selector.Selects with an error that ends the command.
func (s *recordSelector) selects(r *recordfilter.Record) (bool, error) {
	selected, err := s.Selects(r)
	return selected, registryError(err)
}

func recordOf(d client.Delivery) *recordfilter.Record {
	return &recordfilter.Record{Topic: d.Topic, Partition: d.Partition, Offset: d.Offset, Time: d.Time, Key: d.Key, Value: d.Value, Headers: d.Headers}
}

// registryError turns an error of Selector.Count, which may be nil, into that of a command.
func registryError(err error) error {
	if err == nil {
		return nil
	}
	return &exitError{Code: exitUnreachable, Err: fmt.Errorf("cannot read the fields of a record: %s", printable(err.Error()))}
}

// result returns err, or else the failure of a command that has left out records whose fields it could not read.
func (s *recordSelector) result(err error) error {
	if undecided := s.Undecided.Err(); undecided != nil {
		return cmp.Or[error](err, &exitError{Code: exitPartly, Err: fmt.Errorf("%s", printable(undecided.Error()))})
	}
	return err
}
