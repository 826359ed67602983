package coord

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/rules/keyindex"
)

const (
	keyIndexKeys    = "index.keys"
	keyIndexHeaders = "index.headers"

	maxIndexedHeaders    = 8
	maxIndexHeadersBytes = 512
)

var indexKeysSetting = toggle(keyIndexKeys, "off", "on", func(c *TopicConfig) *bool { return &c.IndexKeys },
	"index the records' keys, so that a look-up by key need not scan the topic")

var indexHeadersSetting = TopicSetting{
	Key: keyIndexHeaders, Default: none, Bounds: fmt.Sprintf("up to %d names separated by commas, or %s", maxIndexedHeaders, none),
	Doc:    "index the values of these headers for look-ups",
	parse:  parseIndexHeaders,
	inside: func(*TopicConfig) bool { return true },
	format: func(c *TopicConfig) string { return cmp.Or(c.IndexHeaders, none) },
}

// parseIndexHeaders sorts the names, so that another order rebuilds no index.
func parseIndexHeaders(c *TopicConfig, s string) error {
	c.IndexHeaders = ""
	if s == none {
		return nil
	}
	names := strings.Split(s, ",")
	if len(names) > maxIndexedHeaders || len(s) > maxIndexHeadersBytes {
		return fmt.Errorf("%d names in %d bytes; the limits are %d and %d", len(names), len(s), maxIndexedHeaders, maxIndexHeadersBytes)
	}
	for i, name := range names {
		name = strings.TrimSpace(name)
		if name == none || !validHeaderName(name) {
			return fmt.Errorf("%.40q is not the name of a header", name)
		}
		names[i] = name
	}
	slices.Sort(names)
	c.IndexHeaders = strings.Join(slices.Compact(names), ",")
	return nil
}

// validHeaderName refuses a list, and what a user cannot see.
func validHeaderName(name string) bool {
	invisible := strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
	return name != "" && name == strings.TrimSpace(name) && !invisible && utf8.ValidString(name) && !strings.Contains(name, ",")
}

// KeyIndex returns what the topic indexes.
func (c *TopicConfig) KeyIndex() keyindex.Spec {
	return keyindex.Spec{Keys: c.IndexKeys, Headers: c.IndexHeaders}
}
