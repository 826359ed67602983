package backup

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const retentionAge = "retention.age"

// keepOldRecords adds the backup's age to the retention of the restored topics that would
// lose records at once, so each record has as long left as at the cut. That includes the
// wait for groups, which ends once a retention is set. A retention that
// the request gives stays. The job's warning names the topics either way.
func (d *driver) keepOldRecords() error {
	extra := max(time.Duration(d.s.Node.Now().Wall-d.plan.Time)*time.Millisecond, 0).Truncate(time.Hour) + time.Hour
	var names []string
	var commands []coord.AlterTopic
	for _, source := range d.plan.Topics {
		t := d.s.Node.Image().TopicByID(d.plan.targets[source.ID].id)
		switch expired, err := d.hasExpired(source, t); {
		case err != nil:
			return err
		case expired:
			c := coord.AlterTopic{ID: t.ID, Set: []wire.Setting{{Key: retentionAge, Value: units.FormatDuration(t.Config.RetentionAge + t.Config.RetentionGrace() + extra)}}}
			names, commands = append(names, t.Name), append(commands, c)
		}
	}
	outcome := "it was raised by " + units.FormatDuration(extra) + " to keep them, and by seven more days where it was not set"
	for _, s := range d.givenSettings() {
		if kafkaconfig.NativeKey(s.Key) == retentionAge {
			outcome, commands = "they may expire at once", nil
		}
	}
	err := d.update(func(st *state) {
		if j := &st.Job; len(names) > 0 && !strings.Contains(j.Warning, retentionAge) { // a repetition finds fewer topics
			j.Warning = strings.TrimSpace(fmt.Sprintf("%s records are older than %s, and %s, in %d of the topics: %.*s",
				j.Warning, retentionAge, outcome, len(names), maxTextBytes, strings.Join(names, ", ")))
		}
	})
	if err != nil {
		return err
	}
	for _, c := range commands {
		if err := d.submit(func(coord.Op) coord.Command { return c }); err != nil {
			return err
		}
	}
	return nil
}

// hasExpired reports whether source has a record beyond the retention of t.
func (d *driver) hasExpired(source *repo.Topic, t *coord.Topic) (bool, error) {
	if t == nil {
		return false, errStale
	}
	if c := &t.Config; c.RetentionAge <= 0 || !c.Cleanup.Deletes() || c.DelayTarget != "" {
		return false, nil
	}
	for _, p := range source.Partitions {
		if oldest, err := d.repo.FirstAppend(p); err != nil || oldest <= d.s.Node.Now().Wall-t.Config.RetentionAge.Milliseconds() {
			return true, err
		}
	}
	return false, nil
}
