package ops

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// An Operation is one row of the table. Rows never change.
type Operation struct {
	Name      string
	Needs     Rights
	Open      bool        // it needs no right; a row of Table has either this or Needs
	Superuser bool        // no ACL suffices; Needs only names the denial in the audit trail
	Note      string      // for the manual: how the check departs from Needs
	Audit     string      // the action of its audit record; empty if it has none
	Level     coord.Level // the feature level below which it is refused

	Kafka []protocol.Key // the Kafka requests that offer it
	HTTP  []string       // likewise, as patterns of http.ServeMux

	native  handler  // its native request, if it has one
	actions []any    // the results of actionOf that select it; nil if the request has no actions
	check   rule     // names the resources of that request; the cluster needs no naming
	command rule     // the same for its metadata command
	tables  []string // the metadata tables that it writes by coord.Put
	subject string   // what a refusal for its level calls it, if not by Name
}

// Rights gives the ACL operation that is needed on each resource that a request names.
// A request that names a kind of resource without one is denied.
type Rights struct{ Cluster, TxnID, Group, Topic wire.Op }

// Short names for the rows.
type (
	keys   = []protocol.Key
	routes = []string
)

const (
	topic, groupID, txnID, cluster = wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID, wire.ResourceCluster

	read, write, create, remove = wire.OpRead, wire.OpWrite, wire.OpCreate, wire.OpDelete
	describe, describeConfigs   = wire.OpDescribe, wire.OpDescribeConfigs
	alter, alterConfigs         = wire.OpAlter, wire.OpAlterConfigs
)

// Table holds every operation of clients.
var Table = slices.Concat(recordOps, groupOps, queueOps, txnOps, topicOps, erasureOps, clusterOps, securityOps, mirrorOps, backupOps)

// A selector is a native request and its result of actionOf.
type selector struct {
	api    wire.API
	action any
}

var byRequest, byName = index(Table)

// index maps native requests and names to their rows. It panics if an omission would leave a row unguarded.
func index(table []*Operation) (map[selector]*Operation, map[string]*Operation) {
	named := map[string]*Operation{}
	for _, op := range table {
		named[op.Name] = op
		switch _, offered := op.API(); {
		case op.Open != (op.Needs == Rights{}):
			panic("BUG: operation " + op.Name + " must have either Needs or Open")
		case offered && op.check.run == nil && op.Needs != Rights{Cluster: op.Needs.Cluster}:
			panic("BUG: operation " + op.Name + " has no check that names its resources")
		}
	}
	return indexRequests(table), named
}

// indexRequests maps the native requests of one listener to their rows.
func indexRequests(table []*Operation) map[selector]*Operation {
	rows := map[selector]*Operation{}
	for _, op := range table {
		api, offered := op.API()
		actions := op.actions
		switch {
		case !offered:
			continue
		case op.native.inListener && op.Level != 0:
			panic("BUG: operation " + op.Name + " has a level, but its listener bypasses the check")
		case actions == nil:
			actions = []any{nil}
		}
		for _, action := range actions {
			if rows[selector{api, action}] != nil {
				panic("BUG: operation " + op.Name + " has the request of another")
			}
			rows[selector{api, action}] = op
		}
	}
	return rows
}

// requireLevel returns UNSUPPORTED if the cluster is below the row's feature level.
func (op *Operation) requireLevel(image *coord.Image) error {
	return image.Require(op.Level, cmp.Or(op.subject, op.Name))
}

// find returns the first row that matches, or nil.
func find(match func(*Operation) bool) *Operation {
	if i := slices.IndexFunc(Table, match); i >= 0 {
		return Table[i]
	}
	return nil
}

// Named returns a row that must exist.
func Named(name string) *Operation {
	op := byName[name]
	if op == nil {
		panic("BUG: there is no operation " + name)
	}
	return op
}

// API returns the native request that offers op, if there is one.
func (op *Operation) API() (_ wire.API, ok bool) { return op.native.api, op.native.serve != nil }

// ForRequest returns the row of a native request.
func ForRequest(req wire.Message) (*Operation, error) {
	action, err := actionOf(req)
	if err != nil {
		return nil, err
	}
	api := req.API()
	switch op := byRequest[selector{api, action}]; {
	case op != nil:
		return op, nil
	case api == wire.APIManage:
		return nil, unknownAction(action)
	}
	return nil, wire.Errorf(wire.CodeInvalidRequest, "action %v of %v is not supported", action, api)
}

func unknownAction(name any) error {
	return wire.Errorf(wire.CodeUnsupported, "unknown action %.40q", name)
}

// actionOf tells apart the operations that share a request. It is nil for other requests.
func actionOf(req wire.Message) (any, error) {
	switch r := req.(type) {
	case *wire.ManageRequest:
		return r.Action, nil
	case *wire.AlterTopicRequest:
		return r.Action, nil
	case *wire.AlterClusterRequest:
		return r.Action, nil
	case *wire.AlterUserRequest:
		return r.Action, nil
	case *wire.AlterMirrorRequest:
		return r.Action, nil
	case *wire.ErasureRequest:
		return r.Action, nil
	case *wire.LoginsRequest:
		return r.Action, nil
	case *wire.BackupRequest:
		body, err := backupapi.Parse(r)
		return body.Action, err
	case *wire.OffsetCommitRequest:
		return byMember(r.Member != ""), nil
	case *wire.DeleteGroupRequest:
		return wholeGroup(len(r.Partitions) == 0), nil
	case *wire.AlterACLsRequest:
		return addsACLs(len(r.Add) > 0), nil
	}
	return nil, nil
}

// The actions of requests that have no field for them.
type (
	byMember   bool
	wholeGroup bool
	addsACLs   bool
)

// ForKafka returns the rights and the level of a Kafka request, or nil if it has no row. A
// request that serves several kinds of resources may have a row for each. The result then
// has all their rights and the lowest level, and the handler of each kind checks its own.
func ForKafka(key protocol.Key) *Operation {
	var merged *Operation
	for _, op := range Table {
		if !slices.Contains(op.Kafka, key) {
			continue
		}
		if merged == nil {
			merged = &Operation{Name: op.Name, Level: op.Level, subject: op.subject}
		}
		r, n := &merged.Needs, op.Needs
		r.Cluster, r.TxnID = cmp.Or(r.Cluster, n.Cluster), cmp.Or(r.TxnID, n.TxnID)
		r.Group, r.Topic = cmp.Or(r.Group, n.Group), cmp.Or(r.Topic, n.Topic)
		merged.Level = min(merged.Level, op.Level)
	}
	return merged
}

// ForRoute returns the row of an HTTP route, if who has its right on the cluster. The
// route's handler authorizes the other resources.
func ForRoute(who *admission.Caller, pattern string) (*Operation, error) {
	switch op := find(func(op *Operation) bool { return slices.Contains(op.HTTP, pattern) }); {
	case op == nil:
		return nil, wire.Errorf(wire.CodeDenied, "%s has no access rule", pattern)
	case op.Needs.Cluster == 0:
		return op, nil
	default:
		return op, op.Needs.Authorize(who, cluster, "")
	}
}

// MayUseRoute reports whether ForRoute would succeed, but records no denial.
func MayUseRoute(who *admission.Caller, pattern string) bool {
	op := find(func(op *Operation) bool { return slices.Contains(op.HTTP, pattern) })
	return op != nil && (op.Needs.Cluster == 0 || who.May(op.Needs.Cluster, cluster, ""))
}

// ForDataPlane returns the rights that the data plane checks for each partition.
func ForDataPlane() dataplane.Rights {
	produce := Named("produce").Needs
	return dataplane.Rights{
		Produce: produce.Topic, Transact: produce.TxnID, Fetch: Named("fetch").Needs.Topic,
		ListOffsets: Named("offsets.list").Needs.Topic, Trim: Named("topic.trim").Needs.Topic,
	}
}

// On returns the operation needed on a kind of resource, or 0.
func (r Rights) On(kind wire.ResourceType) wire.Op {
	return [...]wire.Op{cluster: r.Cluster, txnID: r.TxnID, groupID: r.Group, topic: r.Topic}[kind]
}

// Authorize returns DENIED, and has that audited, unless who has the right on a resource.
func (r Rights) Authorize(who *admission.Caller, kind wire.ResourceType, name string) error {
	if err := (security.Permission{Op: r.On(kind), Type: kind, Name: name}).Check(who); err != nil {
		return &Denial{err, kind}
	}
	return nil
}

// A Denial wraps DENIED with the kind of resource, since Kafka has a code for each.
type Denial struct {
	error
	Kind wire.ResourceType
}

func (d *Denial) Unwrap() error { return d.error }

// Record returns the audit record of op for a resource.
func (op *Operation) Record(kind wire.ResourceType, name, detail string) wire.AuditRecord {
	return wire.AuditRecord{Action: op.Audit, ResourceType: kind.String(), Resource: name, Detail: detail}
}
