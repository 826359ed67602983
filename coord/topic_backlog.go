package coord

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

const (
	keyBacklogBytes  = "backlog.bytes"
	keyBacklogGroups = "backlog.groups"

	maxBacklogGroups = 16
)

// BacklogGroups returns the groups that t must not outrun.
func (t *Topic) BacklogGroups() []string {
	if t.Config.BacklogGroups == "" {
		return nil
	}
	return strings.Split(t.Config.BacklogGroups, ",")
}

// namesMoreGroups reports whether backlog.groups has a group that it lacks in old.
func (c *TopicConfig) namesMoreGroups(old TopicConfig) bool {
	before := strings.Split(old.BacklogGroups, ",")
	isNew := func(group string) bool { return !slices.Contains(before, group) }
	return c.BacklogGroups != "" && slices.ContainsFunc(strings.Split(c.BacklogGroups, ","), isNew)
}

func parseBacklogGroups(c *TopicConfig, s string) error {
	c.BacklogGroups = ""
	if s == none {
		return nil
	}
	names := strings.SplitN(s, ",", maxBacklogGroups+1)
	if len(names) > maxBacklogGroups {
		return fmt.Errorf("there are more than %d groups", maxBacklogGroups)
	}
	for i, name := range names {
		switch {
		case wire.CheckGroupName(name) != nil || name == none:
			return fmt.Errorf("%.40q is not a group name", name)
		case name != strings.TrimSpace(name):
			return fmt.Errorf("%.40q begins or ends with a space", name)
		case slices.Contains(names[:i], name):
			return fmt.Errorf("%.40q is given twice", name)
		}
	}
	c.BacklogGroups = s
	return nil
}

// checkBacklog returns why t cannot have its backlog settings. A limit may outlive its groups,
// so that removing them takes one step, and a copy takes what its source has.
func (t *Topic) checkBacklog(oldLimit int64) error {
	switch c := &t.Config; {
	case c.BacklogGroups != "" && c.DelayTarget != "":
		return wire.Errorf(wire.CodeInvalidSetting, "a topic with delay.target cannot have backlog.groups; set it on %s", c.DelayTarget)
	case c.BacklogBytes > 0 && (wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)):
		return wire.Errorf(wire.CodeInvalidSetting, "a retry or dead-letter topic cannot have backlog.bytes: it would stop the group itself")
	case c.BacklogBytes > 0 && c.BacklogBytes != oldLimit && c.BacklogGroups == "" && c.Mirror < MirrorTarget:
		return wire.Errorf(wire.CodeInvalidSetting, "backlog.bytes requires backlog.groups, the groups whose backlog it limits")
	}
	return nil
}
