package sim

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/teralog/teralog"

// A layer is a folder, with the packages below it that are no layer of their own.
type layer struct {
	folder string
	// on lists the layers that it is built on. It may also import all that those are built on.
	on []string
	// outside lists what it alone may import of other modules and of net/http.
	outside []string
}

const (
	bytebufferpool = "github.com/valyala/bytebufferpool"
	compress       = "github.com/klauspost/compress"
	sys            = "golang.org/x/sys"
	netHTTP        = "net/http"
)

// layers is the design, lowest first.
var layers = []layer{
	{"raft", nil, nil},
	{"mem", nil, []string{bytebufferpool}},
	{"internal/base", []string{"mem"}, nil},
	{"internal/text", []string{"internal/base"}, nil},
	{"internal/cli", []string{"internal/text"}, nil},
	{"internal/testkit", []string{"internal/text"}, []string{netHTTP}},
	{"wire", []string{"internal/text"}, []string{compress}},
	{"wire/peer", []string{"wire"}, nil},
	{"internal/auth", []string{"wire"}, []string{netHTTP}},
	{"wire/rpc", []string{"internal/auth"}, []string{sys}},
	{"internal/api", []string{"wire/rpc"}, nil},
	{"internal/rules", []string{"internal/api"}, nil},
	{"internal/schema", []string{"internal/rules"}, []string{netHTTP}},
	{"internal/rules/groupchange", []string{"internal/schema"}, nil}, // it compares filters
	{"client", []string{"internal/rules"}, nil},
	{"client/oauth", []string{"internal/auth"}, []string{netHTTP}},
	{"client/cli", []string{"client", "client/oauth", "internal/cli", "internal/rules/groupchange"}, []string{netHTTP}},
	{"storage", []string{"internal/rules"}, []string{sys}},
	{"repl", []string{"storage", "wire/peer"}, nil},
	{"coord", []string{"storage", "raft"}, nil},
	{"broker", []string{"repl", "coord", "client", "internal/cli", "internal/rules/groupchange"}, []string{netHTTP}},
	{"bench", []string{"client", "internal/cli", "internal/testkit"}, []string{netHTTP, sys}},
	{"sim", []string{"broker", "bench"}, nil},
	{".", []string{"sim", "client/cli"}, []string{netHTTP}},
}

func within(pkg, folder string) bool { return pkg == folder || strings.HasPrefix(pkg, folder+"/") }

// layerOf returns the index of the layer that holds pkg, or -1.
func layerOf(pkg string) int {
	for {
		i := slices.IndexFunc(layers, func(l layer) bool { return l.folder == pkg })
		if pkg = path.Dir(pkg); i >= 0 || pkg == "." {
			return i
		}
	}
}

// builtOn reports whether layer number i is layer number j, or is built on it.
func builtOn(i, j int) bool {
	return i == j || slices.ContainsFunc(layers[i].on, func(folder string) bool { return builtOn(layerOf(folder), j) })
}

// forbiddenImports returns what a file imports against the layers.
func forbiddenImports(s source) (found []string) {
	own := layerOf(s.pkg)
	for _, spec := range s.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		host, _, _ := strings.Cut(imported, "/")
		allowed := !strings.Contains(host, ".") && !within(imported, netHTTP)
		if pkg, ours := strings.CutPrefix(imported, module+"/"); ours {
			allowed = builtOn(own, layerOf(pkg))
		}
		if !allowed && !slices.ContainsFunc(layers[own].outside, func(root string) bool { return within(imported, root) }) {
			found = append(found, imported)
		}
	}
	return found
}

func TestLayersAreBuiltOnLowerOnes(t *testing.T) {
	for i, l := range layers {
		for _, folder := range l.on {
			if j := layerOf(folder); j < 0 || j >= i || layers[j].folder != folder {
				t.Errorf("%s is built on %s, which is no lower layer", l.folder, folder)
			}
		}
	}
}

// The rule is for what is built into programs. A test may start a broker for any layer.
func TestNoImportRunsUpward(t *testing.T) {
	for _, s := range sources(t) {
		if layerOf(s.pkg) < 0 {
			t.Errorf("%s is in no layer", s.pkg)
		} else if !s.test() {
			for _, imported := range forbiddenImports(s) {
				t.Errorf("%s/%s may not import %s", s.pkg, s.name, imported)
			}
		}
	}
}

func TestForbiddenImports(t *testing.T) {
	f := func(pkg, imported string, want int) {
		t.Helper()
		if got := forbiddenImports(parseSource(t, pkg, "a.go", `package p; import "`+imported+`"`)); len(got) != want {
			t.Errorf("%s imports %s: got %q, want %d findings", pkg, imported, got, want)
		}
	}

	f("mem", module+"/wire", 1)
	f("wire", module+"/wire/rpc", 1)
	f("wire/rpc/transport", module+"/wire", 0)
	f("internal/rules/placement", module+"/client", 1)
	f("storage", module+"/repl", 1)
	f("repl/internal/isr", module+"/storage/vfs", 0)
	f("repl/internal/isr", module+"/coord", 1) // neither is built on the other
	f("client", module+"/storage", 1)
	f("client", module+"/wire/peer", 1)
	f("bench", module+"/broker", 1)
	f("broker", module+"/sim/testenv", 1)
	f("storage", sys+"/unix", 0)
	f("storage", compress+"/zstd", 1)
	f("wire", "net/http", 1)
	f("broker", "net/http/pprof", 0)
	f("mem", "example.org/other", 1)
}

// maxUntestedLines is the size above which an internal package needs its own tests.
const maxUntestedLines = 200

func TestInternalPackagesHaveTests(t *testing.T) {
	lines, tested := map[string]int{}, map[string]bool{}
	for _, s := range sources(t) {
		if s.test() {
			tested[s.pkg] = tested[s.pkg] || slices.ContainsFunc(s.Decls, func(d ast.Decl) bool {
				f, ok := d.(*ast.FuncDecl)
				return ok && strings.HasPrefix(f.Name.Name, "Test")
			})
		} else if s.internal() && s.pkg != "wire/internal/wiretest" { // that is a suite of tests
			lines[s.pkg] += s.lines.LineCount()
		}
	}
	for pkg, n := range lines {
		if n > maxUntestedLines && !tested[pkg] {
			t.Errorf("%s has %d lines and no tests", pkg, n)
		}
	}
}
