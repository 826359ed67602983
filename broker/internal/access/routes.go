package access

import (
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/wire"
)

// perTopic marks routes whose handlers check each topic that they show.
const perTopic wire.Op = 0

// routes gives the operation on the cluster that each HTTP route needs.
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
	"/api/dead-letters":       perTopic,
	"/api/topics":             perTopic,
	"/api/partitions":         perTopic,
	"/api/records":            perTopic,
	"/api/value":              perTopic,
	"/debug/pprof/":           wire.OpAlter,
	"/debug/pprof/profile":    wire.OpAlter,
	"/debug/pprof/trace":      wire.OpAlter,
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
