package access

import (
	"fmt"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/fault"
	"github.com/teralog/teralog/wire"
)

const (
	topic   = wire.ResourceTopic
	group   = wire.ResourceGroup
	cluster = wire.ResourceCluster
	txnID   = wire.ResourceTxnID
)

// A Verdict is the outcome of a rule.
type Verdict struct {
	Err          error
	UnknownTopic bool               // the image lacks a topic id; check again with current metadata
	Gone         error              // the response if the topic is unknown even then, and nothing else authorizes the request
	Filter       func(wire.Message) // removes from the response what the caller may not see
	Intent       *wire.AuditRecord  // to be committed before the request runs; excludes Filter
}

// A check collects the verdict on one request.
type check struct {
	Verdict
	who   *admission.Caller
	image *coord.Image
}

func (c *check) need(op wire.Op, t wire.ResourceType, name string) {
	if c.Err == nil {
		c.Err = c.who.Authorize(op, t, name)
	}
}

// needTopic is need for a topic id, and returns the topic's name.
func (c *check) needTopic(op wire.Op, id wire.TopicID) string {
	t := c.image.TopicByID(id)
	if t == nil {
		c.UnknownTopic = true
		return fmt.Sprint(id)
	}
	c.need(op, topic, t.Name)
	return t.Name
}

// needPartition is needTopic for a request that needs no other permission.
func (c *check) needPartition(op wire.Op, id wire.PartitionID) string {
	name := c.needTopic(op, id.Topic)
	if c.UnknownTopic {
		_, c.Gone = c.image.Resolve(id)
	}
	return name
}

func (c *check) hides(t wire.ResourceType, name string) bool {
	return !c.who.May(wire.OpDescribe, t, name)
}

func (c *check) hidesTopic(op wire.Op, id wire.TopicID) bool {
	t := c.image.TopicByID(id)
	return t == nil || !c.who.May(op, topic, t.Name)
}

func (c *check) intend(action string, t wire.ResourceType, name, detail string) {
	c.Intent = &wire.AuditRecord{Action: action, ResourceType: t.String(), Resource: name, Detail: detail}
}

type rule func(*check, wire.Message)

func on[R wire.Message](f func(*check, R)) rule {
	return func(c *check, m wire.Message) { f(c, m.(R)) }
}

func filter[R wire.Message](c *check, f func(R)) { c.Filter = func(m wire.Message) { f(m.(R)) } }

func onCluster(op wire.Op) rule { return func(c *check, _ wire.Message) { c.need(op, cluster, "") } }

// These rules need no look at the request here.
var (
	anyLogin    rule // reveals and changes nothing that ACLs protect
	byDataPlane rule // checked for each topic by package dataplane
	byCommand   rule // checked by Needs when it is submitted
)

var requests = map[wire.API]rule{
	wire.APIAuthenticate:    anyLogin,
	wire.APIInitProducer:    anyLogin,
	wire.APIFindCoordinator: anyLogin,
	wire.APIProduce:         byDataPlane,
	wire.APIFetch:           byDataPlane,
	wire.APIListOffsets:     byDataPlane,
	wire.APIDeleteTopic:     byCommand,

	wire.APIMetadata:       on(metadata),
	wire.APIDescribeTopics: on(describeTopics),
	wire.APIListPartitions: on(listPartitions),
	wire.APIDescribeTier:   on(func(c *check, r *wire.DescribeTierRequest) { c.need(wire.OpDescribe, topic, r.Topic) }),
	wire.APICreateTopic:    on(func(c *check, r *wire.CreateTopicRequest) { c.need(wire.OpCreate, topic, r.Name) }),
	wire.APIAlterTopic:     on(alterTopic),
	wire.APITrim:           on(trim),
	wire.APICompact:        on(compact),
	wire.APIPurge:          on(purge),

	wire.APIJoinGroup:      on(joinGroup),
	wire.APISyncGroup:      on(func(c *check, r *wire.SyncGroupRequest) { c.need(wire.OpRead, group, r.Group) }),
	wire.APIGroupHeartbeat: on(func(c *check, r *wire.GroupHeartbeatRequest) { c.need(wire.OpRead, group, r.Group) }),
	wire.APILeaveGroup:     on(func(c *check, r *wire.LeaveGroupRequest) { c.need(wire.OpRead, group, r.Group) }),
	wire.APIOffsetCommit:   on(offsetCommit),
	wire.APIOffsetFetch:    on(offsetFetch),
	wire.APIListGroups:     on(listGroups),
	wire.APIDescribeGroup:  on(describeGroup),
	wire.APIDeleteGroup:    on(deleteGroup),
	wire.APIPrepareHandler: on(prepareHandler),

	wire.APIInitTxn:         on(func(c *check, r *wire.InitTxnRequest) { c.need(wire.OpWrite, txnID, r.Producer.TxnID) }),
	wire.APIEndTxn:          on(func(c *check, r *wire.EndTxnRequest) { c.need(wire.OpWrite, txnID, r.Producer.TxnID) }),
	wire.APITxnOffsetCommit: on(txnOffsetCommit),
	wire.APIListTxns:        on(listTxns),
	wire.APIAbortTxn:        on(abortTxn),
	wire.APISchedule:        on(schedule),
	wire.APICancelDelay:     on(func(c *check, r *wire.CancelDelayRequest) { c.needTopic(wire.OpWrite, r.ID.Target.Topic) }),
	wire.APIListDelays:      on(listDelays),

	wire.APIAlterMirror:     on(alterMirror),
	wire.APIDescribeMirrors: onCluster(wire.OpDescribe),
	wire.APICheckMirror:     on(checkMirror),
	wire.APIMirrorFetch:     byDataPlane,
	wire.APIExportDelays:    on(exportDelays),
	wire.APIMirrorHold:      on(func(c *check, r *wire.MirrorHoldRequest) { c.needTopic(wire.OpRead, r.Topic) }),

	wire.APIRecovery:        onCluster(wire.OpDescribe),
	wire.APIDescribeCluster: onCluster(wire.OpDescribe),
	wire.APIHealth:          onCluster(wire.OpDescribe),
	wire.APISkipDamage:      on(skipDamage),
	wire.APIBackup:          on(backup),
	wire.APIManage:          on(manage),
	wire.APIEvents:          onCluster(wire.OpDescribe),
	wire.APIListUsers:       onCluster(wire.OpDescribe),
	wire.APIListACLs:        onCluster(wire.OpDescribe),
	wire.APIListQuotas:      onCluster(wire.OpDescribe),
	wire.APICheckACL:        on(checkACL),
	wire.APIReadAudit:       onCluster(wire.OpRead),
	wire.APIAlterCluster:    onCluster(wire.OpAlter),
	wire.APIRestoreTopic:    onCluster(wire.OpAlter), // it can expose another cluster's data
	wire.APIAlterUser:       onCluster(wire.OpAlter),
	wire.APIAlterACLs:       onCluster(wire.OpAlter),
	wire.APISetClientQuotas: onCluster(wire.OpAlterConfigs),
	wire.APISetQuota:        onCluster(wire.OpAlter),
}

// HasRule reports whether an API of the client listeners has a rule.
func HasRule(api wire.API) bool {
	_, ok := requests[api]
	return ok
}

// Request applies the rule of a native request.
func Request(who *admission.Caller, image *coord.Image, call *wire.Call) Verdict {
	apply, ok := requests[call.API]
	switch {
	case !ok:
		return Verdict{Err: wire.Errorf(wire.CodeDenied, "%v has no access rule", call.API)}
	case apply == nil:
		return Verdict{}
	}
	c, req := &check{who: who, image: image}, call.API.NewRequest()
	if c.Err = call.Decode(req); c.Err == nil {
		apply(c, req)
	}
	if who.Guard == nil || who.Superuser {
		c.Filter = nil
	}
	return c.Verdict
}

// manage leaves the changes of a cluster file to be authorized one by one.
func manage(c *check, r *wire.ManageRequest) {
	switch r.Action {
	case fault.Action:
		c.need(wire.OpAlter, cluster, "")
	case manageapi.ListSettings:
		c.need(wire.OpDescribeConfigs, cluster, "")
	case manageapi.AlterSettings:
		c.need(wire.OpAlterConfigs, cluster, "")
	default:
		c.need(wire.OpDescribe, cluster, "")
	}
}

func checkACL(c *check, r *wire.CheckACLRequest) {
	if r.Principal != c.who.Principal {
		c.need(wire.OpDescribe, cluster, "")
	}
}

func alterMirror(c *check, r *wire.AlterMirrorRequest) {
	c.need(wire.OpAlter, cluster, "")
	action := [...]string{"create", "alter", "alter", "pause", "resume", "promote", "force-promote", "delete", "promote", "force-promote", "accept-gaps"}[r.Action]
	detail := fmt.Sprintf("mirror %.249q", r.Spec.Name)
	if r.Action <= wire.MirrorSetAccess {
		detail += fmt.Sprintf(" source %.500s topics %.500s", mirrorSource(r.Spec), fmt.Sprint(r.Spec.Topics))
	} else if r.Action == wire.MirrorPromoteTopics || r.Action == wire.MirrorForcePromoteTopics {
		detail += fmt.Sprintf(" topics %.500s", fmt.Sprint(r.Spec.Topics))
	}
	if r.Spec.ACLs {
		detail += " with ACLs"
	}
	c.intend("mirror."+action, cluster, "", detail)
}

// checkMirror needs the right to create a mirror, since it connects to another cluster.
func checkMirror(c *check, r *wire.CheckMirrorRequest) {
	if c.need(wire.OpAlter, cluster, ""); len(r.Spec.Source) > 0 {
		c.intend("mirror.dry-run", cluster, "", fmt.Sprintf("mirror %.249q source %.500s", r.Spec.Name, mirrorSource(r.Spec)))
	}
}

// mirrorSource leaves out addresses that may hold a password. Such a request is refused.
func mirrorSource(spec wire.MirrorSpec) string {
	if text := fmt.Sprint(spec.Source); !strings.Contains(text, "@") {
		return text
	}
	return "[invalid]"
}

// exportDelays needs the rights to copy a topic and to seal it.
func exportDelays(c *check, r *wire.ExportDelaysRequest) {
	c.needPartition(wire.OpRead, r.Target)
	name := c.needPartition(wire.OpAlterConfigs, r.Target)
	if len(r.Remove) > 0 {
		c.intend("mirror.move-delays", topic, name, fmt.Sprintf("partition %d, %d records", r.Target.Partition, len(r.Remove)))
	}
}

func skipDamage(c *check, r *wire.SkipDamageRequest) {
	c.need(wire.OpAlter, cluster, "")
	if !r.ValidateOnly {
		c.intend("partition.skip-damage", cluster, "", fmt.Sprintf("%s coordinator %d", r.Kind, r.Shard))
	}
}
