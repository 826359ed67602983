package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const patternHelp = `In a pattern, * stands for any text and ? for one character; quote it for the shell.
`

// topicPatterns are arguments that name topics, literally or with * and ?.
type topicPatterns []string

func parseTopicPatterns(args []string) (all topicPatterns, _ error) {
	for _, arg := range args {
		for p := range strings.SplitSeq(arg, ",") {
			p = strings.TrimSpace(p)
			if isPattern(p) && !wire.ValidName(strings.NewReplacer("*", "x", "?", "x").Replace(p)) {
				return nil, usageError("%q is not a pattern: only * and ? are special, as in 'orders.*'", p)
			}
			all = append(all, p)
		}
	}
	return all, nil
}

func isPattern(s string) bool { return strings.ContainsAny(s, "*?") }

// single reports whether the arguments can never mean more than one topic.
func (all topicPatterns) single() bool { return len(all) == 1 && !isPattern(all[0]) }

// regexp returns an expression for the whole names that match.
func (all topicPatterns) regexp() *regexp.Regexp {
	quoted := regexp.QuoteMeta(strings.ToValidUTF8(strings.Join(all, ","), " "))
	return regexp.MustCompile("^(?:" + strings.NewReplacer(`\*`, ".*", `\?`, ".", ",", "|").Replace(quoted) + ")$")
}

// expand returns the names, sorted and without repeats. Every pattern must match a
// topic. Retries and dead letters match only a pattern that begins like their names.
func (all topicPatterns) expand(ctx context.Context, c *client.Client) (names []string, err error) {
	var topics []wire.TopicMeta
	if slices.ContainsFunc(all, isPattern) {
		if topics, err = c.ListTopics(ctx); err != nil {
			return nil, err
		}
	}
	ofHandler := func(name string) bool { return wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) }
	for _, p := range all {
		before, pattern := len(names), topicPatterns{p}.regexp()
		for _, t := range topics {
			if pattern.MatchString(t.Name) && ofHandler(t.Name) == ofHandler(p) {
				names = append(names, t.Name)
			}
		}
		if !isPattern(p) {
			names = append(names, p)
		} else if len(names) == before {
			return nil, wire.Errorf(wire.CodeUnknownTopic, "no topic matches %q; `teralog topic ls` lists them", p)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
