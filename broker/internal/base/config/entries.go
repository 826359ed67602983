package config

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/teralog/teralog/internal/text/textfile"
)

// entrySeparator joins the entries of a Repeated setting into one value.
const entrySeparator = "; "

var closingQuotes = map[rune]rune{'"': '"', '\'': '\'', '“': '”', '‘': '’'}

// An Entry is one value of a Repeated setting: words, of which most have the form option=value.
type Entry []string

// Entries splits the value of a Repeated setting at semicolons, and each entry at spaces.
// Quotes around the value of an option protect both. Empty entries are dropped.
func Entries(s string) (all []Entry, _ error) {
	var entry Entry
	var word []rune
	var closing rune
	for _, r := range s + ";" {
		switch {
		case closing != 0 && r == closing:
			closing = 0
		case closing != 0:
			word = append(word, r)
		case closingQuotes[r] != 0 && len(word) > 0 && word[len(word)-1] == '=':
			closing = closingQuotes[r]
		case r != ';' && !unicode.IsSpace(r):
			word = append(word, r)
		default:
			if word != nil {
				entry, word = append(entry, string(word)), nil
			}
			if r == ';' && entry != nil {
				all, entry = append(all, entry), nil
			}
		}
	}
	if closing != 0 {
		option, _, _ := strings.Cut(string(word), "=")
		return nil, fmt.Errorf("the value of %.60q has an unmatched quote", option)
	}
	return all, nil
}

// String returns e in a form that Entries maps back to it.
func (e Entry) String() string {
	special := func(r rune) bool { return r == ';' || unicode.IsSpace(r) || closingQuotes[r] != 0 }
	var words []string
	for _, word := range e {
		switch option, value, _ := strings.Cut(word, "="); {
		case strings.Contains(value, `"`):
			word = option + "='" + value + "'"
		case strings.ContainsFunc(value, special):
			word = option + `="` + value + `"`
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// JoinEntries is the inverse of Entries.
func JoinEntries(all []Entry) string {
	var texts []string
	for _, e := range all {
		texts = append(texts, e.String())
	}
	return strings.Join(texts, entrySeparator)
}

// fileEntries returns the entries in a line of a file, with configDir resolved in each option.
func fileEntries(value, file string) ([]Entry, error) {
	all, err := Entries(textfile.Unquote(value))
	if err != nil {
		return nil, err
	}
	for _, e := range all {
		for i, word := range e {
			option, value, ok := strings.Cut(word, "=")
			if !ok {
				continue
			}
			if value, err = expandConfigDir(option, value, file); err != nil {
				return nil, err
			}
			e[i] = option + "=" + value
		}
	}
	return all, nil
}
