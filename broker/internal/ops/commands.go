package ops

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Commands implements security.Rules by the table.
type Commands struct{}

// Judge implements security.Rules. A command without a row needs what no ACL grants.
func (Commands) Judge(image *coord.Image, principal string,
	cmd coord.Command) (security.Permissions, wire.AuditRecord) {
	if put, ok := cmd.(coord.Put); ok {
		return needsForPut(put), recordForPut(image, put)
	}
	kind := reflect.TypeOf(cmd)
	op := find(func(op *Operation) bool { return op.command.takes == kind })
	if op == nil {
		record := wire.AuditRecord{Action: "cluster.alter", ResourceType: cluster.String(), Detail: kind.Name()}
		return security.Permissions{{Type: cluster}}, record
	}
	c := op.apply(op.command, &admission.Caller{Principal: principal}, image, cmd)
	return c.needs, *c.record
}

func recordForPut(image *coord.Image, put coord.Put) wire.AuditRecord {
	if len(put.Ops) == 1 && put.Ops[0].Table == group.SettingsTable {
		return Named("group.alter").Record(groupID, put.Ops[0].Key, group.DescribeChange(image, put.Ops[0]))
	}
	return Named("cluster.set").Record(cluster, "", formatKeys(put.Ops))
}

// needsForPut asks for the right of the row that writes each table. The tables that no
// row names, such as those of mirrors, are for the cluster's administrators.
func needsForPut(put coord.Put) (all security.Permissions) {
	if len(put.Ops) == 0 { // it still takes an entry of the log
		return security.Permissions{{Op: alterConfigs, Type: cluster}}
	}
	for _, item := range put.Ops {
		p := security.Permission{Op: alter, Type: cluster}
		op := find(func(op *Operation) bool { return slices.Contains(op.tables, item.Table) })
		if op != nil && op.Needs.Group != 0 {
			p = security.Permission{Op: op.Needs.Group, Type: groupID, Name: item.Key}
		} else if op != nil {
			p.Op = op.Needs.Cluster
		}
		all = append(all, p)
	}
	return slices.Compact(all)
}

// changeTopic is need and audit for a command on a topic. An id that the image lacks needs
// no right: the command fails, or repeats one that has been carried out.
func (c *check) changeTopic(id wire.TopicID, format string, args ...any) {
	if t := c.image.TopicByID(id); t != nil && t.Internal() {
		c.also(alter, cluster, "")
	} else if t != nil {
		c.need(topic, t.Name)
	}
	c.audit(topic, topicName(c.image, id), format, args...)
}

func (c *check) changeTrash(name string) {
	c.need(topic, name)
	c.audit(topic, name, "")
}

const deletionNote = "also `describe`; `alter` on the cluster if it has `audit`, a `pool`, `priority=low` or a quota among its settings"

func checkDeletion(c *check, cmd coord.DeleteTopic) {
	t := c.image.TopicByID(cmd.ID)
	if t == nil || t.Internal() {
		c.changeTopic(cmd.ID, "id=%d", cmd.ID)
	} else {
		c.needs = append(c.needs, toDelete(remove, t.Name), toDelete(describe, t.Name))
		c.audit(topic, t.Name, "id=%d", cmd.ID)
	}
	c.needToDropSettings(t)
}

// toDelete returns one of the two rights for deleting a topic, which are those of Kafka's
// deletion by name. Ours needs both by id too, since ids are consecutive and so no secret.
func toDelete(op wire.Op, name string) security.Permission {
	return security.Permission{Op: op, Type: topic, Name: name, OrOnCluster: remove}
}

func checkTrashPurge(c *check, cmd coord.PurgeTopic) {
	c.changeTrash(cmd.Name)
	c.also(describe, topic, cmd.Name)
	c.needToDropSettings(c.image.AnyTopic(cmd.Name))
}

// needToDropSettings asks for the right to remove the operator's restrictions of t, which may be
// nil, since a new topic of that name would lack them. A hold forbids the deletion by itself.
func (c *check) needToDropSettings(t *coord.Topic) {
	if t == nil {
		return
	}
	for _, s := range t.Settings {
		exempt := s.Key == "owner" || s.Key == coord.KeyHold || s.Key == coord.KeyHoldUntil || s.Key == "priority" && s.Value != "low"
		if !exempt && changesOperatorSettings(nil, []wire.Setting{s}, nil) {
			why := fmt.Sprintf("which it needs to delete a topic with the setting %s", s.Key)
			c.needs = append(c.needs, security.Permission{Op: alter, Type: cluster, Why: why})
			return
		}
	}
}

func checkCreation(c *check, cmd coord.CreateTopic) {
	c.need(topic, cmd.Name)
	c.needDelayTarget(cmd.Name, nil, cmd.Settings)
	c.needBacklogGroups(nil, cmd.Settings)
	// A delay topic's producers can write to the topic for its undeliverable records without a right of their own.
	source, ok := strings.CutSuffix(cmd.Name, coord.InvalidDelaysSuffix)
	if t := c.image.AnyTopic(source); ok && t != nil && t.Config.DelayTarget != "" {
		c.also(alterConfigs, topic, source)
	}
	ownsIt := func(s wire.Setting) bool { return s == security.Owner(c.who.Principal) }
	if changesOperatorSettings(nil, without(cmd.Settings, ownsIt), nil) {
		c.also(alter, cluster, "")
	}
	c.audit(topic, cmd.Name, "partitions=%d%s%s",
		cmd.Partitions, formatSettings(cmd.Replication, cmd.Settings, nil), formatPlacement(cmd.Placement))
}

func checkSettings(c *check, cmd coord.AlterTopic) {
	c.changeTopic(cmd.ID, "%s", formatSettings(cmd.Replication, cmd.Set, cmd.Unset))
	t := c.image.TopicByID(cmd.ID)
	if t != nil && !t.Internal() && cmd.Replication != 0 {
		c.also(alter, topic, t.Name)
	}
	if t != nil {
		c.needDelayTarget(t.Name, t, cmd.Set)
		c.needBacklogGroups(t.BacklogGroups(), cmd.Set)
	}
	if changesOperatorSettings(t, cmd.Set, cmd.Unset) {
		c.also(alter, cluster, "")
	}
}

// needDelayTarget asks for the rights for what the brokers will do with a topic's records
// if the settings give it a new delay.target. old is nil for a new topic.
func (c *check) needDelayTarget(name string, old *coord.Topic, set []wire.Setting) {
	for _, s := range coord.CanonicalSettings(set) {
		if s.Key != "delay.target" || s.Value == "none" || old != nil && s.Value == old.Config.DelayTarget {
			continue
		}
		c.also(write, topic, s.Value)
		if invalid := name + coord.InvalidDelaysSuffix; c.image.AnyTopic(invalid) != nil {
			c.also(write, topic, invalid)
		}
		if old != nil {
			c.also(read, topic, name)
			c.also(remove, topic, name)
		}
	}
}

// needBacklogGroups asks for the right to describe each group that the settings add to
// backlog.groups, since the topic then shows that group's progress.
func (c *check) needBacklogGroups(old []string, set []wire.Setting) {
	for _, s := range coord.CanonicalSettings(set) {
		if s.Key != "backlog.groups" || s.Value == "none" {
			continue
		}
		for name := range strings.SplitSeq(s.Value, ",") {
			if !slices.Contains(old, name) {
				c.also(describe, groupID, name)
			}
		}
	}
}

// operatorSettings would let a topic's owner escape its isolation, its audit or its hold.
var operatorSettings = []string{"audit", "audit.flush", coord.KeyHold, coord.KeyHoldUntil, "owner", "pool", "priority", "quota.bytes", "quota.requests"}

// changesOperatorSettings compares the settings given with those in force.
func changesOperatorSettings(old *coord.Topic, set []wire.Setting, unset []string) bool {
	values, defaults := map[string]string{}, map[string]string{}
	for _, s := range coord.TopicSettings() {
		values[s.Key], defaults[s.Key] = s.Default, s.Default
	}
	if old != nil {
		for _, s := range old.Config.Settings() {
			values[s.Key] = s.Value
		}
	}
	set = coord.CanonicalSettings(set)
	for _, key := range unset {
		key = coord.CanonicalSettings([]wire.Setting{{Key: key}})[0].Key
		set = append(set, wire.Setting{Key: key, Value: defaults[key]})
	}
	return slices.ContainsFunc(set, func(s wire.Setting) bool { return slices.Contains(operatorSettings, s.Key) && s.Value != values[s.Key] })
}

func formatSettings(replicas int16, set []wire.Setting, unset []string) string {
	var text strings.Builder
	if replicas != 0 {
		fmt.Fprintf(&text, " replicas=%d", replicas)
	}
	for _, s := range set {
		fmt.Fprintf(&text, " %s=%.300s", s.Key, s.Value)
	}
	for _, key := range unset {
		fmt.Fprintf(&text, " %s=(default)", key)
	}
	return text.String()
}

func formatPlacement(p *coord.Placement) string {
	if p == nil {
		return ""
	}
	return fmt.Sprint(" on ", p.Replicas)
}

func formatMoves(image *coord.Image, moves []coord.Move) string {
	var parts []string
	for _, m := range moves {
		target := "cancelled"
		if len(m.Replicas) > 0 {
			target = fmt.Sprint("to ", m.Replicas)
		} else if m.Dir != (wire.UUID{}) {
			target = fmt.Sprint("to directory ", m.Dir)
		}
		parts = append(parts, fmt.Sprintf("%s/%d %s", topicName(image, m.ID.Topic), m.ID.Partition, target))
	}
	return strings.Join(parts, ", ")
}

// formatKeys leaves out the values of most tables, which may be secret.
func formatKeys(ops []coord.Op) string {
	var parts []string
	for _, op := range ops {
		verb := "set"
		if op.Delete {
			verb = "delete"
		}
		parts = append(parts, fmt.Sprintf("%s %s %q", verb, op.Table, op.Key))
		if op.Table == admin.ThrottleTable && !op.Delete {
			parts[len(parts)-1] += fmt.Sprint(" to ", wire.NewReader(op.Value).I64())
		} else if op.Table == overrides.Table && !op.Delete {
			parts[len(parts)-1] += fmt.Sprintf(" to %q", op.Value)
		}
	}
	return strings.Join(parts, ", ")
}
