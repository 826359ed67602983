package protobuf

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A lexer splits .proto text into words, quoted strings and single characters. A word is a name
// with its dots, or a number. The lexer keeps its first error, after which the text seems to end.
type lexer struct {
	text  string
	next  int    // the offset after token
	token string // empty at the end
	err   error
}

func (l *lexer) fail(err error) {
	if l.err == nil {
		l.err = fmt.Errorf("line %d: %w", 1+strings.Count(l.text[:l.next], "\n"), err)
	}
	l.token, l.next = "", len(l.text)
}

func (l *lexer) unexpected(want string) {
	l.fail(fmt.Errorf("expected %s, not %.40q", want, l.token))
}

func isWordByte(c byte) bool {
	return c == '_' || c == '.' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// advance moves to the next token.
func (l *lexer) advance() {
	rest := skipSpace(l.text[l.next:])
	n := min(1, len(rest))
	switch {
	case rest == "":
	case isWordByte(rest[0]):
		for n < len(rest) && isWordByte(rest[n]) {
			n++
		}
	case rest[0] == '"' || rest[0] == '\'':
		for ; n < len(rest) && rest[n] != rest[0]; n++ {
			if rest[n] == '\\' {
				n++
			}
		}
		n = min(n+1, len(rest))
	}
	l.token, l.next = rest[:n], len(l.text)-len(rest)+n
}

// skipSpace also skips comments.
func skipSpace(s string) string {
	for {
		s = strings.TrimLeft(s, " \t\r\n\f\v")
		switch {
		case strings.HasPrefix(s, "//"):
			_, s, _ = strings.Cut(s, "\n")
		case strings.HasPrefix(s, "/*"):
			_, s, _ = strings.Cut(s[2:], "*/")
		default:
			return s
		}
	}
}

func (l *lexer) accept(token string) bool {
	if l.token != token {
		return false
	}
	l.advance()
	return true
}

func (l *lexer) expect(token string) {
	if !l.accept(token) {
		l.unexpected(strconv.Quote(token))
	}
}

// name reads a name, which may have spaces after its dots. The result is never empty.
func (l *lexer) name() string {
	var name strings.Builder
	for more := true; more; {
		if l.token == "" || !isWordByte(l.token[0]) {
			l.unexpected("a name")
			return "?"
		}
		more = strings.HasSuffix(l.token, ".")
		name.WriteString(l.token)
		l.advance()
	}
	return name.String()
}

func (l *lexer) atString() bool { return l.token != "" && (l.token[0] == '"' || l.token[0] == '\'') }

// string reads adjacent strings as one. It leaves an escape that Go lacks as it is written.
func (l *lexer) string() string {
	var content []byte
	for ; l.atString(); l.advance() {
		for rest := strings.TrimSuffix(l.token[1:], l.token[:1]); rest != ""; {
			r, multibyte, tail, err := strconv.UnquoteChar(rest, l.token[0])
			switch {
			case err != nil:
				content, tail = append(content, rest[0]), rest[1:]
			case multibyte:
				content = utf8.AppendRune(content, r)
			default:
				content = append(content, byte(r))
			}
			rest = tail
		}
	}
	return string(content)
}

// skipTo advances to the next of the given characters that is outside brackets.
func (l *lexer) skipTo(stops string) {
	for open := 0; open > 0 || len(l.token) != 1 || !strings.Contains(stops, l.token); l.advance() {
		switch l.token {
		case "":
			l.unexpected(strconv.Quote(stops[:1]))
			return
		case "{", "[":
			open++
		case "}", "]":
			open--
		}
	}
}

// skipStatement advances past the next semicolon outside brackets.
func (l *lexer) skipStatement() {
	l.skipTo(";")
	l.advance()
}
