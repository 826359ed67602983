package flagset

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/units"
)

// A value is a flag with a grammar of its own.
type value[T any] struct {
	to     *T
	parse  func(string) (T, error)
	format func(T) string
}

func (v value[T]) String() string {
	if v.to == nil {
		return ""
	}
	return v.format(*v.to)
}

func (v value[T]) Set(s string) (err error) {
	*v.to, err = v.parse(s)
	return err
}

// OneOf is a flag whose value is one of a few words, in any case.
func OneOf(to *string, words ...string) flag.Value {
	return value[string]{to, func(s string) (string, error) {
		for _, w := range words {
			if strings.EqualFold(s, w) {
				return w, nil
			}
		}
		known := strings.Join(words, ", ")
		if near := spelling.Nearest(s, words); near != "" {
			return "", fmt.Errorf("expected one of %s; did you mean %q?", known, near)
		}
		return "", fmt.Errorf("expected one of %s", known)
	}, func(s string) string { return s }}
}

// Var returns a flag that sets *to.
func Var[T any](to *T, parse func(string) (T, error), format func(T) string) flag.Value {
	return value[T]{to, parse, format}
}

// Size returns a flag for a number of bytes, such as 1KiB.
func Size(to *int64) flag.Value {
	return Var(to, units.ParseSize, units.FormatSize)
}

// Duration returns a flag for a duration, such as 30s or 7d.
func Duration(to *time.Duration) flag.Value {
	return Var(to, units.ParseDuration, units.FormatDuration)
}
