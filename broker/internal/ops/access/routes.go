package access

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// perTopic marks routes whose handlers check each topic or group that they show or change.
const perTopic wire.Op = 0

// routes gives the operation on the cluster that each HTTP route needs. The keys of
// actions begin with their method.
var routes = map[string]wire.Op{
	"/metrics":                wire.OpDescribe,
	"/events":                 wire.OpDescribe,
	"/recovery":               wire.OpDescribe,
	"/config":                 wire.OpDescribeConfigs,
	"/api/overview":           wire.OpDescribe,
	"/api/health":             wire.OpDescribe,
	"/api/cluster":            wire.OpDescribe,
	"/api/groups":             wire.OpDescribe,
	"/api/transactions":       wire.OpDescribe,
	"/api/group":              wire.OpDescribe,
	"/api/dead-letter-topics": wire.OpDescribe,
	"/api/mirrors":            wire.OpDescribe,
	"/api/brokers":            wire.OpDescribe,
	"/api/clients":            wire.OpDescribe,
	"/api/access":             wire.OpDescribe,
	"/api/backup-jobs":        wire.OpDescribe,
	"/api/backups":            wire.OpDescribe,
	"/api/audit":              wire.OpRead,
	"/api/delays":             perTopic,
	"/api/fetch":              perTopic,
	"/api/topic-groups":       perTopic,
	"/api/dead-letters":       perTopic,
	"/api/topics":             perTopic,
	"/api/partitions":         perTopic,
	"/api/records":            perTopic,
	"/api/value":              perTopic,
	"/debug/pprof/":           wire.OpAlter,
	"/debug/pprof/profile":    wire.OpAlter,
	"/debug/pprof/trace":      wire.OpAlter,

	"POST /api/records":              perTopic,
	"POST /api/topics":               perTopic,
	"POST /api/topics/alter":         perTopic,
	"POST /api/group/seek":           perTopic,
	"POST /api/dead-letters/redrive": perTopic,
	"POST /api/dead-letters/discard": perTopic,
	"POST /api/delays/cancel":        perTopic,
}

// HasRouteRule reports whether an HTTP route has a rule.
func HasRouteRule(path string) bool {
	_, ok := routes[path]
	return ok
}

// Route applies the rule of an HTTP route.
func Route(who *admission.Caller, path string) error {
	switch op, ok := routes[path]; {
	case who.Guard == nil || ok && op == perTopic:
		return nil
	case !ok:
		return wire.Errorf(wire.CodeDenied, "%s has no access rule", path)
	default:
		return who.Authorize(op, cluster, "")
	}
}
