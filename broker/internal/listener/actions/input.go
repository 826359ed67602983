package actions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

// counted returns a number with its noun.
func counted[N int | int16 | int32 | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// decode reads the body, a JSON object. It refuses unknown fields, since ignoring a
// misspelt one could widen the action.
func (r *request) decode(v any) error {
	body, err := r.Body()
	if err != nil {
		return err
	}
	lines, err := textfile.Lines(body)
	if err != nil {
		return invalid("the body: %v", err)
	}
	text := strings.Join(lines, "\n")
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	err = d.Decode(v)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return invalid("%s cannot be the JSON %.40s", cmp.Or(e.Field, "the body"), e.Value)
	}
	if err != nil {
		return invalid("the body is not the expected JSON object: %.200s", strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, err := d.Token(); err != io.EOF {
		return invalid("the body continues after its JSON object")
	}
	return checkFields(text)
}

// checkFields refuses a null or repeated field of an object that has decoded. Either drops
// a restriction silently, and many languages encode an empty list as null.
func checkFields(object string) error {
	d, seen := json.NewDecoder(strings.NewReader(object)), map[string]bool{}
	if first, _ := d.Token(); first == nil {
		return invalid("the body cannot be the JSON null")
	}
	for d.More() {
		name, _ := d.Token()
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return invalid("%v", err)
		}
		switch folded := strings.ToUpper(fmt.Sprint(name)); {
		case string(value) == "null":
			return invalid("%s is null; give it a value or leave it out", name)
		case seen[folded]:
			return invalid("%s is given twice", name)
		default:
			seen[folded] = true
		}
	}
	return nil
}

// A scalar is a JSON string, number or boolean, as text.
type scalar string

func (s *scalar) UnmarshalJSON(b []byte) error {
	switch b[0] {
	case '"':
		return json.Unmarshal(b, (*string)(s))
	case '{', '[', 'n':
		return fmt.Errorf("expected a string or a number, found %.40s", b)
	}
	*s = scalar(b)
	return nil
}

func (r *request) topic(name string) (*coord.Topic, error) {
	return r.service.relay.Topic(r.ctx, r.Caller, r.Op.Needs.Topic, name)
}

func checkPartition(t *coord.Topic, p int32) error {
	if p < 0 || int(p) >= len(t.Partitions) {
		return wire.Errorf(wire.CodeUnknownPartition, "%s has partitions 0 to %d, not %d", t.Name, len(t.Partitions)-1, p)
	}
	return nil
}

// formatTime writes a time as the console does, in a form that requests take.
func formatTime(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02 15:04:05.000 UTC")
}
