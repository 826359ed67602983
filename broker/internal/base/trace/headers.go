package trace

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

var headerLine = regexp.MustCompile(`^([\w.-]+)[ \t]*[:=][ \t]*([ -~]+?)([ \t]+#.*)?$`)

// ParseHeaders reads lines of the form "Name: value" or "Name=value", and comments
// that begin with #. Errors do not quote the text, which holds secrets.
func ParseHeaders(text []byte) (http.Header, error) {
	lines, err := textfile.Lines(text)
	if err != nil {
		return nil, err
	}
	headers := http.Header{}
	for i, line := range lines {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := headerLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("line %d: expected Name: value, in printable ASCII", i+1)
		}
		switch name := http.CanonicalHeaderKey(m[1]); {
		case name == "Host" || strings.HasPrefix(name, "Content-") || strings.HasSuffix(name, "-Encoding"):
			return nil, fmt.Errorf("line %d: the broker sets %s itself", i+1, name)
		case headers[name] != nil:
			return nil, fmt.Errorf("line %d: %s is given twice", i+1, name)
		default:
			headers.Set(name, textfile.Unquote(m[2]))
		}
	}
	return headers, nil
}
