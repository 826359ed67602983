package client

import (
	"context"
	"regexp"
	"regexp/syntax"
	"slices"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A subscription is the named topics and those that match a pattern. Matching in the client
// keeps patterns off the coordinator, and only finds topics that the client may see.
type subscription struct {
	named   []string
	pattern *regexp.Regexp // may be nil
	literal string         // part of every match
	digest  uint64         // of the last listing; 0 before the first
	topics  []string       // sorted; replaced as a whole
}

func newSubscription(named []string, pattern *regexp.Regexp) *subscription {
	s := &subscription{named: named, pattern: pattern, topics: slices.Compact(slices.Sorted(slices.Values(named)))}
	if pattern != nil {
		s.literal = requiredLiteral(pattern)
	}
	return s
}

// requiredLiteral returns a text that every match contains. It may be empty.
func requiredLiteral(pattern *regexp.Regexp) string {
	parsed, err := syntax.Parse(pattern.String(), syntax.Perl)
	if err != nil { // only POSIX allows it
		return ""
	}
	literal := longestLiteral(parsed)
	return literal[:min(len(literal), wire.MaxName)]
}

func longestLiteral(re *syntax.Regexp) (longest string) {
	switch {
	case re.Op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0:
		return string(re.Rune)
	case re.Op == syntax.OpConcat, re.Op == syntax.OpCapture:
		for _, sub := range re.Sub {
			if literal := longestLiteral(sub); len(literal) > len(longest) {
				longest = literal
			}
		}
	}
	return longest
}

// update finds the topics that match now.
func (s *subscription) update(ctx context.Context, m *metadata) error {
	if s.pattern == nil {
		return nil
	}
	resp, err := m.fetch(ctx, &wire.MetadataRequest{All: true, NamesOnly: true, Containing: s.literal, Known: []uint64{s.digest}}, false)
	if err != nil || s.digest != 0 && resp.Digest == s.digest {
		return err
	}
	topics := slices.Clone(s.named)
	for _, t := range resp.Topics {
		if s.pattern.MatchString(t.Name) && !wire.IsRetryTopic(t.Name) && !wire.IsDeadLetterTopic(t.Name) {
			topics = append(topics, t.Name)
		}
	}
	slices.Sort(topics)
	s.topics, s.digest = slices.Compact(topics), resp.Digest
	return nil
}

func (s *groupSession) followPattern(sub *subscription) error {
	for task.Sleep(s.ctx, patternInterval) {
		joined := sub.topics
		err := sub.update(s.ctx, s.g.c.meta)
		if err == nil && !slices.Equal(sub.topics, joined) {
			err = s.join(sub.topics)
		}
		if err != nil {
			return err
		}
	}
	return s.ctx.Err()
}
