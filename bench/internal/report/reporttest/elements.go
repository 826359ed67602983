// Package reporttest checks rendered pages in tests.
package reporttest

import (
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"
)

// Elements reads a page or drawing as XML, which is stricter than a browser,
// and returns how often each element occurs.
func Elements(t *testing.T, text string) map[string]int {
	t.Helper()
	n := map[string]int{}
	d := xml.NewDecoder(strings.NewReader(text))
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return n
		}
		if err != nil {
			t.Fatalf("%v in:\n%s", err, text)
		}
		if e, ok := token.(xml.StartElement); ok {
			n[e.Name.Local]++
		}
	}
}
