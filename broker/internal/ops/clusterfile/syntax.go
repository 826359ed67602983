package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// A section is a header such as [quota user billing] and the entries below it.
type section struct {
	line    int // 0 if it does not come from a file
	kind    string
	names   []string
	entries []entry
}

// An entry is a line of the form key = words.
type entry struct {
	line  int
	key   string
	words []string
}

func (e entry) value() string { return strings.Join(e.words, " ") }

func (s *section) add(key string, words ...string) {
	s.entries = append(s.entries, entry{key: key, words: words})
}

func (s *section) header() string { return "[" + join(append([]string{s.kind}, s.names...)) + "]" }

// A problem is an error in one line, or with line 0 in the file as a whole.
type problem struct {
	line int
	err  error
}

type problems []problem

// note records err, if any, and reports whether there was none.
func (p *problems) note(line int, err error) (ok bool) {
	if err != nil {
		*p = append(*p, problem{line, err})
	}
	return err == nil
}

const maxReported = 10

// asError lists the first problems by line. Clients retry the error only while no broker
// can take new partitions, as during a failover. That can also cause the other problems.
func (p problems) asError(file string) error {
	if len(p) == 0 {
		return nil
	}
	slices.SortStableFunc(p, func(a, b problem) int { return a.line - b.line })
	var lines []string
	for _, one := range p[:min(len(p), maxReported)] {
		lines = append(lines, one.describe(file))
	}
	if len(p) > maxReported {
		lines = append(lines, fmt.Sprintf("and %d more", len(p)-maxReported))
	}
	return wire.Errorf(p.code(), "%s", strings.Join(lines, "\n"))
}

func (p problems) code() wire.Code {
	for _, code := range []wire.Code{wire.CodeDenied, wire.CodeOffline} {
		if slices.ContainsFunc(p, func(one problem) bool { return errors.Is(one.err, code) }) {
			return code
		}
	}
	return wire.CodeInvalidRequest
}

func (p problem) describe(file string) string {
	place, text := fmt.Sprintf("%.255s", cmp.Or(file, "file")), p.err.Error()
	if e, ok := p.err.(*wire.Error); ok {
		text = e.Message
	}
	if p.line > 0 {
		place += fmt.Sprint(":", p.line)
	}
	return place + ": " + text
}

// parse splits a file into sections, whatever its encoding and line ends.
func parse(text []byte) (all []*section, bad problems) {
	lines, err := textfile.Lines(text)
	if bad.note(0, err) && len(lines) == 0 {
		bad.note(0, errors.New("the file is empty, as after a failed export"))
	}
	for i, line := range lines {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[':
			s, err := parseHeader(line)
			s.line, all = i+1, append(all, s)
			bad.note(i+1, err)
		case len(all) == 0:
			bad.note(i+1, errors.New("expected a section such as [topic orders]; `teralog cluster export` shows the format"))
			return nil, bad
		default:
			e, err := parseEntry(line)
			s := all[len(all)-1]
			e.line = i + 1
			s.entries = append(s.entries, e)
			bad.note(i+1, err)
		}
	}
	return all, bad
}

func parseHeader(line string) (*section, error) {
	words, rest, err := split(line[1:], ']')
	rest, closed := strings.CutPrefix(rest, "]")
	if after, _, bad := split(rest, noStop); err != nil || !closed || len(words) == 0 || len(after) > 0 || bad != nil {
		return new(section), cmp.Or(err, errors.New("expected a header such as [topic orders] on a line of its own"))
	}
	return &section{kind: strings.ToLower(words[0]), names: words[1:]}, nil
}

func parseEntry(line string) (entry, error) {
	key, rest, _ := split(line, '=')
	if len(key) != 1 || rest == "" {
		return entry{}, errors.New("expected key = value")
	}
	words, _, err := split(rest[1:], noStop)
	if err == nil && len(words) == 0 {
		err = fmt.Errorf("%.60q has no value", key[0])
	}
	return entry{key: strings.ToLower(key[0]), words: words}, err
}

const noStop = -1

var closingQuotes = map[rune]string{'\'': "'", '“': "”", '‘': "’"}

// split reads words up to a comment or the stop character, where rest begins. Only
// straight double quotes allow escapes.
func split(s string, stop rune) (words []string, rest string, err error) {
	for {
		s = strings.TrimLeftFunc(s, unicode.IsSpace)
		word, closed := "", true
		switch r, size := utf8.DecodeRuneInString(s); {
		case s == "" || r == '#' || r == ';':
			return words, "", nil
		case r == stop:
			return words, s, nil
		case r == '"':
			quoted, bad := strconv.QuotedPrefix(s)
			word, _ = strconv.Unquote(quoted)
			s, closed, err = s[len(quoted):], bad == nil, textfile.CheckUTF8([]byte(quoted))
		case closingQuotes[r] != "":
			word, s, closed = strings.Cut(s[size:], closingQuotes[r])
			err = textfile.CheckUTF8([]byte(word))
		default:
			tail := strings.TrimLeftFunc(s, func(r rune) bool { return r != stop && !unicode.IsSpace(r) })
			word, s = s[:len(s)-len(tail)], tail
			err = textfile.CheckUTF8([]byte(word))
		}
		if !closed || err != nil {
			return nil, "", cmp.Or(err, errors.New(`a quote is not closed, or has a \ that is not doubled`))
		}
		words = append(words, word)
	}
}

// join is the inverse of split. Its result is safe to print.
func join(words []string) string {
	quoted := slices.Clone(words)
	for i, w := range words {
		if q := strconv.Quote(w); w == "" || q != `"`+w+`"` || strings.ContainsAny(w, " #;]'“‘") {
			quoted[i] = q
		}
	}
	return strings.Join(quoted, " ")
}

func format(all []*section) string {
	var b strings.Builder
	b.WriteString("# Apply with: teralog cluster apply FILE\n")
	for _, s := range all {
		fmt.Fprintf(&b, "\n%s\n", s.header())
		for _, e := range s.entries {
			fmt.Fprintf(&b, "%s = %s\n", e.key, join(e.words))
		}
	}
	return b.String()
}
