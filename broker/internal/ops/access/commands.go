package access

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	groups "github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Permission is an operation on a resource.
type Permission struct {
	Op   wire.Op
	Type wire.ResourceType
	Name string
}

// Permissions are all needed for one command.
type Permissions []Permission

var (
	administer = Permission{wire.OpAlter, cluster, ""}
	configure  = Permission{wire.OpAlterConfigs, cluster, ""}
)

// ThrottleTable is the metadata table of the throttles for moves.
const ThrottleTable = "cluster"

// OverridesTable is the metadata table of the broker settings changed at run time.
const OverridesTable = "broker.overrides"

// configTables can be written with alter-configs on the cluster; other tables need alter.
var configTables = []string{ThrottleTable, OverridesTable, admission.ClientQuotaTable}

// Check returns the first denial.
func (all Permissions) Check(who *admission.Caller) error {
	for _, p := range all {
		if err := who.Authorize(p.Op, p.Type, p.Name); err != nil {
			return err
		}
	}
	return nil
}

// operatorSettings would let a topic's owner escape its isolation or its audit.
var operatorSettings = []string{"audit", "owner", "pool", "priority", "quota.bytes", "quota.requests"}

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

// Needs returns the permissions that a principal needs for a metadata command.
// A topic id that the image lacks needs none: the command fails, or repeats one
// that has been carried out.
func Needs(image *coord.Image, principal string, cmd coord.Command) (all Permissions) {
	onTopic := func(op wire.Op, id wire.TopicID) {
		if t := image.TopicByID(id); t != nil && t.Internal() {
			all = append(all, administer)
		} else if t != nil {
			all = append(all, Permission{op, topic, t.Name})
		}
	}
	operator := false
	switch c := cmd.(type) {
	case coord.CreateTopic:
		all = Permissions{{wire.OpCreate, topic, c.Name}}
		all = append(all, forDelayTarget(image, c.Name, nil, c.Settings)...)
		all = append(all, forInvalidDelays(image, c.Name)...)
		operator = changesOperatorSettings(nil, without(c.Settings, func(s wire.Setting) bool { return s == Owner(principal) }), nil)
	case coord.DeleteTopic:
		onTopic(wire.OpDelete, c.ID)
	case coord.UndeleteTopic:
		all = Permissions{{wire.OpDelete, topic, c.Name}}
	case coord.PurgeTopic:
		all = Permissions{{wire.OpDelete, topic, c.Name}}
	case coord.AddPartitions:
		onTopic(wire.OpAlter, c.ID)
	case coord.AlterTopic:
		if onTopic(wire.OpAlterConfigs, c.ID); c.Replication != 0 {
			onTopic(wire.OpAlter, c.ID)
		}
		if t := image.TopicByID(c.ID); t != nil {
			all = append(all, forDelayTarget(image, t.Name, t, c.Set)...)
		}
		operator = changesOperatorSettings(image.TopicByID(c.ID), c.Set, c.Unset)
	case coord.AlterDefaults:
		all = Permissions{configure}
	case coord.Put:
		if len(c.Ops) == 1 && c.Ops[0].Table == groups.SettingsTable {
			return Permissions{{wire.OpAlterConfigs, wire.ResourceGroup, c.Ops[0].Key}}
		}
		if operator = slices.ContainsFunc(c.Ops, func(op coord.Op) bool { return !slices.Contains(configTables, op.Table) }); !operator {
			all = Permissions{configure}
		}
	default:
		operator = true
	}
	if operator {
		all = append(all, administer)
	}
	return all
}

// forDelayTarget returns the rights for what the brokers will do with a topic's records
// if the settings give it a new delay.target. old is nil for a new topic.
func forDelayTarget(image *coord.Image, name string, old *coord.Topic, set []wire.Setting) (all Permissions) {
	for _, s := range coord.CanonicalSettings(set) {
		if s.Key != "delay.target" || s.Value == "none" || old != nil && s.Value == old.Config.DelayTarget {
			continue
		}
		all = append(all, Permission{wire.OpWrite, topic, s.Value})
		if invalid := name + coord.InvalidDelaysSuffix; image.AnyTopic(invalid) != nil {
			all = append(all, Permission{wire.OpWrite, topic, invalid})
		}
		if old != nil {
			all = append(all, Permission{wire.OpRead, topic, name}, Permission{wire.OpDelete, topic, name})
		}
	}
	return all
}

// forInvalidDelays returns the right to create the topic for a delay topic's undeliverable
// records. The delay topic's producers can write there without a right of their own.
func forInvalidDelays(image *coord.Image, name string) Permissions {
	source, ok := strings.CutSuffix(name, coord.InvalidDelaysSuffix)
	if t := image.AnyTopic(source); ok && t != nil && t.Config.DelayTarget != "" {
		return Permissions{{wire.OpAlterConfigs, topic, source}}
	}
	return nil
}

// Owner returns the topic setting that charges its partitions to a principal.
func Owner(principal string) wire.Setting {
	return wire.Setting{Key: "owner", Value: "user:" + principal}
}

func topicName(image *coord.Image, id wire.TopicID) string {
	if t := image.TopicByID(id); t != nil {
		return t.Name
	}
	return fmt.Sprint(id)
}

// Describe returns the audit record of a metadata command. It leaves out the
// values of most table entries, which may be secret.
func Describe(image *coord.Image, cmd coord.Command) wire.AuditRecord {
	record := func(action, kind string, name any, format string, args ...any) wire.AuditRecord {
		return wire.AuditRecord{Action: action, ResourceType: kind, Resource: fmt.Sprint(name), Detail: strings.TrimSpace(fmt.Sprintf(format, args...))}
	}
	switch c := cmd.(type) {
	case coord.CreateTopic:
		return record("topic.create", "topic", c.Name, "partitions=%d%s%s", c.Partitions, formatSettings(c.Replication, c.Settings, nil), formatPlacement(c.Placement))
	case coord.RestoreTopic:
		return record("topic.restore", "topic", c.Topic.Name, "partitions=%d", c.Topic.Partitions)
	case coord.DeleteTopic:
		return record("topic.delete", "topic", topicName(image, c.ID), "id=%d", c.ID)
	case coord.UndeleteTopic:
		return record("topic.undelete", "topic", c.Name, "")
	case coord.PurgeTopic:
		return record("topic.purge", "topic", c.Name, "")
	case coord.AddPartitions:
		return record("topic.add-partitions", "topic", topicName(image, c.ID), "partitions=%d%s", c.Total, formatPlacement(c.Placement))
	case coord.AlterTopic:
		return record("topic.alter", "topic", topicName(image, c.ID), "%s", formatSettings(c.Replication, c.Set, c.Unset))
	case coord.AlterDefaults:
		return record("topic.defaults", "cluster", "", "%s", formatSettings(0, c.Set, c.Unset))
	case coord.TransferLeader:
		return record("partition.transfer-leader", "topic", topicName(image, c.ID.Topic), "partition %d to node %d", c.ID.Partition, c.To)
	case coord.ElectUnclean:
		return record("partition.recover", "topic", topicName(image, c.ID.Topic), "unclean election in partition %d", c.ID.Partition)
	case coord.Reassign:
		return record("partition.move", "cluster", "", "%d moves: %s", len(c.Moves), formatMoves(image, c.Moves))
	case coord.DrainBroker:
		return record("node.drain", "node", c.Node, "drained=%t", !c.Undo)
	case coord.DecommissionBroker:
		return record("node.decommission", "node", c.Node, "")
	case coord.SetVoters:
		return record("cluster.voters", "cluster", "", "nodes %v", c.Nodes)
	case coord.RaiseLevel:
		return record("cluster.upgrade", "cluster", "", "level %d", c.Level)
	case coord.Put:
		return record("cluster.set", "cluster", "", "%s", formatKeys(c.Ops))
	}
	return record("cluster.alter", "cluster", "", "%s", reflect.TypeOf(cmd).Name())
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

func formatKeys(ops []coord.Op) string {
	var parts []string
	for _, op := range ops {
		verb := "set"
		if op.Delete {
			verb = "delete"
		}
		parts = append(parts, fmt.Sprintf("%s %s %q", verb, op.Table, op.Key))
		if op.Table == ThrottleTable && !op.Delete {
			parts[len(parts)-1] += fmt.Sprint(" to ", wire.NewReader(op.Value).I64())
		} else if op.Table == OverridesTable && !op.Delete {
			parts[len(parts)-1] += fmt.Sprintf(" to %q", op.Value)
		}
	}
	return strings.Join(parts, ", ")
}
