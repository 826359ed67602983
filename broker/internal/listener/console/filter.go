package console

import (
	"strings"
	"time"

	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const maxConditions = 16

// Selector returns the selector of some conditions. It records an invalid one for Err.
func (q *Query) Selector(kind recordfilter.Kind, conditions []string) *recordfilter.Selector {
	filter, err := recordfilter.ParseAll(kind, conditions)
	if err != nil {
		q.fail("%v", err)
	}
	if len(conditions) > maxConditions {
		q.fail("filter has %d conditions; the limit is %d", len(conditions), maxConditions)
	}
	return &recordfilter.Selector{Filter: filter, Decoder: q.decoder}
}

// filterParam returns the selector of the parameter filter.
func (q *Query) filterParam(kind recordfilter.Kind) *recordfilter.Selector {
	return q.Selector(kind, q.values["filter"])
}

// Unavailable turns an error of a selector, which may be nil, into that of a request.
func Unavailable(err error) error {
	if err == nil {
		return nil
	}
	return &wire.Error{Code: wire.CodeBusy, Message: "the filter cannot be evaluated: " + err.Error(), RetryAfter: time.Second}
}

// patterns returns the conditions of a search's parameters. key and value are patterns; header is NAME or
// NAME=PATTERN. Empty arguments match everything, and NAME= matches an empty value that is not null.
func patterns(key, value, header string) (f recordfilter.Filter) {
	add := func(name, pattern string) {
		field, _ := recordfilter.ParseField(recordfilter.Stored, name) // each name is valid
		f = append(f, recordfilter.Pattern(field, pattern))
	}
	if key != "" {
		add("key", key)
	}
	if value != "" {
		add("value", value)
	}
	if name, pattern, valued := strings.Cut(header, "="); valued {
		add("header."+name, pattern)
	} else if name != "" {
		f = append(f, recordfilter.Header(name, nil))
	}
	return f
}
