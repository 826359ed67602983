package cli

import "testing"

func TestTopicHold(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -c cleanup.policy=compact,delete", "")
	s.run("produce t -K:", "k:a\nk:b\n")
	s.shows("topic hold t", "topic t is on hold until its release")
	s.shows("topic hold", "t true -")
	for _, command := range []string{"delete t --yes", "delete t* --dry-run", "trim t --before 1 --yes", "trim t --before 1 --dry-run", "compact t"} {
		s.fails("topic "+command, "", exitUsage, "on hold")
	}
	s.shows("topic hold t --release --yes", "topic t is not on hold")

	s.fails("topic hold t --until 90d", "", exitUsage, "write +90d")
	s.fails("topic hold t --until 1999-01-01", "", exitUsage, "has passed")
	s.fails("topic hold t --until +1d --release", "", exitUsage, "not both")
	s.fails("topic hold nope", "", exitNotFound, "does not exist")
	s.shows("topic hold t --until 2090-01-01T01:00+01:00", "on hold until 2090-01-01T00:00:00Z")
	s.fails("topic hold t --until +1d", "", exitUsage, "can only be extended")
	s.fails("topic hold t --release", "", exitConflict, "cannot be released")
}
