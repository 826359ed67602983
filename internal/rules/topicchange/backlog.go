package topicchange

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// lookupTimeout keeps an unavailable coordinator from holding up a change.
const lookupTimeout = 3 * time.Second

func (c Change) groups() (before, after []string) {
	split := func(list string) (names []string) {
		for name := range strings.SplitSeq(list, ",") {
			if name != none {
				names = append(names, strings.TrimSpace(name))
			}
		}
		return names
	}
	from, to := c.values("backlog.groups")
	return split(from), split(to)
}

// backlogs checks the groups that the change adds, or all if it lowers the limit.
func (c Change) backlogs(ctx context.Context, groups Groups) (all []Consequence) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	_, bytes := c.values("backlog.bytes")
	limit, _ := units.ParseSize(bytes) // 0 for none
	before, after := c.groups()
	for _, name := range after {
		if slices.Contains(before, name) && !tightens(c, "backlog.bytes", units.ParseSize) {
			continue
		}
		g, err := groups.DescribeGroup(ctx, name)
		missing := errors.Is(err, wire.CodeUnknownGroup)
		if missing {
			g = new(wire.GroupDescription)
		} else if err != nil {
			continue
		}
		backlog, reads := c.backlogOf(g)
		full := limit > 0 && backlog >= limit
		var text string
		switch {
		case missing:
			text = fmt.Sprintf("Group %q does not exist%s, so %s will keep all its records.", name, suggest(ctx, groups, name), c.Before.Name)
		case !reads:
			text = fmt.Sprintf("Group %q does not read %s, which will keep all its records.", name, c.Before.Name)
		case full:
			text = fmt.Sprintf("Group %q is already %d bytes behind.", name, backlog)
		default:
			continue
		}
		if full {
			text += fmt.Sprintf(" With backlog.bytes=%s, all writes stop at once.", bytes)
		} else if limit > 0 {
			text += fmt.Sprintf(" All writes stop when they reach backlog.bytes=%s.", bytes)
		}
		all = append(all, Consequence{Text: text, Grave: c.exists()}) // a new topic precedes its readers
	}
	return all
}

// backlogOf counts all of a partition in which the group has no offset.
func (c Change) backlogOf(g *wire.GroupDescription) (bytes int64, reads bool) {
	lags := map[int32]int64{}
	for _, p := range g.Partitions {
		reads = reads || p.Topic == c.Before.Name
		if p.Topic == c.Before.Name && p.Offset >= 0 {
			lags[p.ID.Partition] = p.Bytes
		}
	}
	for _, p := range c.Before.Partitions {
		lag, known := lags[p.Partition]
		if !known {
			lag = p.Bytes
		}
		bytes += max(lag, 0)
	}
	return bytes, reads
}

func suggest(ctx context.Context, groups Groups, name string) string {
	listed, _ := groups.ListGroups(ctx) // a part will do
	var names []string
	for _, g := range listed {
		names = append(names, g.Name)
	}
	if near := spelling.Nearest(name, names); near != "" {
		return fmt.Sprintf(" (did you mean %q?)", near)
	}
	return ""
}
