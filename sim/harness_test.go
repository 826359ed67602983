package sim

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// brokerStarters names the packages and files that may start a broker themselves, and why.
var brokerStarters = map[string]string{
	"main.go":                 "the command",
	"broker/serve.go":         "the command",
	"sim/inproc":              "the test cluster",
	"sim/internal/clustersim": "the simulator",

	"bench/main_test.go":                "the main function of a launched process",
	"bench/internal/suite/main_test.go": "the main function of a launched process",
	"sim/internal/torture/broker.go":    "the main function of a launched process",
	"sim/internal/torture/kill_test.go": "the main function of a launched process",

	"broker/serve_test.go": "tests of the command",
	"broker/tls_test.go":   "the command's exit code when its certificate has expired",

	"broker/audit_bench_test.go": "it feeds further trails into a broker's own metadata client",
}

// startsBroker reports whether a file calls a function that opens a broker.
func startsBroker(s source) (found bool) {
	prefix, visible := "", s.pkg == "broker"
	for _, spec := range s.Imports {
		if spec.Path.Value == `"`+module+`/broker"` {
			prefix, visible = "broker.", true
			if spec.Name != nil {
				prefix = strings.TrimLeft(spec.Name.Name+".", ".")
			}
		}
	}
	ast.Inspect(s.File, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			name, ours := strings.CutPrefix(types.ExprString(call.Fun), prefix)
			found = found || ours && slices.Contains([]string{"New", "Serve", "ServeDev", "ServeIn", "serveIn"}, name)
		}
		return visible
	})
	return found
}

func TestOneHarnessStartsBrokers(t *testing.T) {
	used := map[string]bool{}
	for _, s := range sources(t) {
		if !startsBroker(s) {
			continue
		}
		file := path.Join(s.pkg, s.name)
		used[s.pkg], used[file] = true, true
		if brokerStarters[s.pkg] == "" && brokerStarters[file] == "" {
			t.Errorf("%s starts a broker itself; use sim/testcluster or sim/inproc", file)
		}
	}
	for name := range brokerStarters {
		if !used[name] {
			t.Errorf("%s starts no broker; remove it from brokerStarters", name)
		}
	}
}

func TestStartsBroker(t *testing.T) {
	const imported = `"` + module + `/broker"`
	f := func(name, pkg, imports, call string, want bool) {
		t.Helper()
		s := parseSource(t, pkg, "a_test.go", "package p; import ("+imports+"); func f() { "+call+" }")
		if got := startsBroker(s); got != want {
			t.Errorf("%s: got %t, want %t", name, got, want)
		}
	}

	f("within the package", "broker", "", "New(c, e)", true)
	f("imported", "client", imported, "go broker.ServeIn(ctx, c, e, w)", true)
	f("renamed", "client", "b "+imported, "b.New(c, e)", true)
	f("a package's own New", "client", imported, "New(o)", false)
	f("another package's New", "broker", "", `errors.New("")`, false)
}
