package sim

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// bypasses lists the services that listeners use without package ops, each with its reason.
// A key names a listener and a type, or a file and a field of ops.Services.
var bypasses = map[string]string{
	"kafka dataplane.Plane":        "Produce, Fetch and the offset queries share the data plane",
	"fetchsession dataplane.Plane": "Fetch",
	"kafka repl.Set":               "Metadata and ListOffsets show the state of this broker's replicas",
	"kafka admission.Controller":   "quotas and connection limits precede every operation",
	"console auth.Logins":          "a browser's login precedes its operations",
	"kafka auth.Logins":            "a login is the state of a connection",
	"kafka inject.Service":         "an injected fault closes the connection",

	"actions audit.Trail": "an action is many relayed operations under the one audit record of its row",

	"native admission.Controller":     "quotas and connection limits precede every operation",
	"native auth.Logins":              "a login is the state of a connection",
	"native ops.Services":             "it must not block, so it cannot use an ops.Call",
	"native/produce.go Data":          "Produce",
	"native/produce.go Node":          "the clock",
	"native/fetch.go Data":            "Fetch",
	"native/offsets.go Data":          "ListOffsets belongs to the data plane",
	"native/metadata.go Node":         "addresses depend on the connection's listener",
	"native/metadata.go Data":         "Metadata shows the state of this broker's replicas",
	"native/metadata.go Coordinators": "addresses depend on the connection's listener",
	"native/faults.go Faults":         "an injected fault closes the connection",
	"native/faults.go Coordinators":   "a fault spares a member's first commit",
	"native/routes.go Faults":         "an injected fault closes the connection",
	"native/routes.go Coordinators":   "a request of other brokers, which have no rows",
	"native/routes.go Security":       "a request of other brokers, which have no rows",
	"native/relayed.go Node":          "a starting broker refuses relayed requests",
	"native/relayed.go Data":          "it guards a relayed request against panics",
}

const opsServices = "broker/internal/ops.Services"

// A serviceSet holds the qualified names of the services' types, and the fields of ops.Services.
type serviceSet struct{ types, fields []string }

// findServices returns what package broker and the table hold of the floors between listener and base.
func findServices(files []source) serviceSet {
	set := serviceSet{types: []string{
		opsServices, "repl.Set", "coord.Coord", "broker/internal/security/audit.Trail",
		"broker/internal/coordinator/group.Coordinator", "broker/internal/coordinator/txn.Coordinator",
		"broker/internal/coordinator/delay.Coordinator",
	}}
	holders := []string{opsServices, "broker/internal/coordinator/coordinators.Set"}
	for _, s := range files {
		ast.Inspect(s.File, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok || s.test() || s.pkg != "broker" && !slices.Contains(holders, s.qualify(spec.Name.Name)) {
				_, function := n.(*ast.FuncDecl)
				return !function
			}
			for _, f := range members(spec) {
				name := s.qualify(typeName(f.Type))
				if !slices.Contains([]string{"", "listener", "base"}, floorOf(name)) {
					set.types = append(set.types, name)
				}
				if s.qualify(spec.Name.Name) == opsServices {
					set.fields = append(set.fields, f.Names[0].Name)
				}
			}
			return false
		})
	}
	return set
}

// usedBy returns a key of bypasses for each use of a service in a listener's file.
func (set serviceSet) usedBy(s source) (keys []string) {
	listener := path.Base(s.pkg)
	for n := range ast.Preorder(s.File) {
		e, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		if name := s.qualify(types.ExprString(e)); slices.Contains(set.types, name) {
			keys = append(keys, listener+" "+path.Base(name))
		}
		// The native server, always called s, embeds ops.Services.
		holder := types.ExprString(e.X)
		embeds := listener == "native" && (holder == "s" || strings.HasSuffix(holder, ".Services"))
		if embeds && slices.Contains(set.fields, e.Sel.Name) {
			keys = append(keys, listener+"/"+s.name+" "+e.Sel.Name)
		}
	}
	return keys
}

func TestListenersGoThroughTheTable(t *testing.T) {
	files := sources(t)
	services, used := findServices(files), map[string]bool{}
	for _, s := range files {
		if floorOf(s.pkg) != "listener" || s.test() {
			continue
		}
		for _, key := range services.usedBy(s) {
			used[key] = true
			if bypasses[key] == "" {
				t.Errorf("%s/%s reaches a service around package ops: %s", s.pkg, s.name, key)
			}
		}
	}
	for key := range bypasses {
		if !used[key] {
			t.Errorf("the exception %q is no longer needed", key)
		}
	}
}

func TestBypassesAreFound(t *testing.T) {
	services := findServices(sources(t))
	for name, c := range map[string]struct{ listener, imports, code, want string }{
		"a coordinator":    {"kafka", "coordinator/coordinators", "var x *coordinators.Txns", "kafka coordinators.Txns"},
		"the node":         {"console", "cluster/node", "func f(*node.Node)", "console node.Node"},
		"all services":     {"console", "ops", "var x = gate.(*ops.Services)", "console ops.Services"},
		"a promoted field": {"native", "ops", "var x = s.Topics.Create", "native/a.go Topics"},
		"a plain value":    {"kafka", "coordinator/txn", "var x txn.Producer", ""},
	} {
		text := `package p; import "` + path.Join(module, "broker/internal", c.imports) + `"; ` + c.code
		s := parseSource(t, "broker/internal/listener/"+c.listener, "a.go", text)
		if got := strings.Join(services.usedBy(s), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
