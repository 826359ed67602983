package group

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// Limits of a subscription's regular expression, inclusive. The time that a match
// takes grows with the instructions, which counted repetitions multiply.
const (
	maxPatternBytes        = 8 << 10
	maxPatternInstructions = 2 * maxPatternBytes
)

// CompilePattern compiles the regular expression of a subscription. As in Kafka, it has
// RE2's syntax and must match a whole topic name.
func CompilePattern(pattern string) (*regexp.Regexp, error) {
	if len(pattern) > maxPatternBytes {
		return nil, fmt.Errorf("the regular expression has %d bytes; the limit is %d", len(pattern), maxPatternBytes)
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if n := instructions(parsed); n > maxPatternInstructions {
		return nil, fmt.Errorf("the regular expression expands to %d elements; the limit is %d", n, maxPatternInstructions)
	}
	if whole, err := regexp.Compile(`^(?:` + pattern + `)$`); err == nil {
		return whole, nil
	}
	return regexp.Compile(`^(?:` + pattern + `\E)$`) // it ends inside \Q
}

// instructions estimates the size of a program without compiling it.
func instructions(re *syntax.Regexp) int {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	n := 1
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return n
}
