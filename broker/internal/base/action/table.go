package action

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// A Table maps the selectors that a request has on the wire to a zero value of each body's type.
type Table[Selector comparable] map[Selector]any

// Selector returns the selector of a body, whose type must be in t.
func (t Table[Selector]) Selector(body any) Selector {
	for selector, zero := range t {
		if reflect.TypeOf(zero) == reflect.TypeOf(body) {
			return selector
		}
	}
	panic(fmt.Sprintf("BUG: %T is not the body of an action", body))
}

// Decode returns a value of the type that t has for the selector.
func (t Table[Selector]) Decode(selector Selector, text []byte) (any, error) {
	if t[selector] == nil {
		return nil, fmt.Errorf("there is no action %.40v", selector)
	}
	body := reflect.New(reflect.TypeOf(t[selector]))
	err := json.Unmarshal(text, body.Interface())
	return body.Elem().Interface(), err
}
