package sim

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// simulatedFolders hold the code that the simulator steps, whose decisions depend on their arguments
// alone. Only their run.go may read the clock, wait, start a goroutine or draw a number.
var simulatedFolders = []string{"mem", "storage", "raft", "repl", "coord", "client/worker", "client/emit"}

var clockCalls = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"}

func isNondeterministic(pkg, name string) bool {
	switch pkg {
	case "time":
		return slices.Contains(clockCalls, name)
	case "math/rand", "math/rand/v2", "crypto/rand":
		return !strings.HasPrefix(name, "New") && name != "PCG" && name != "Rand"
	}
	return false
}

// nondeterminism lists what a file does that only run.go may do.
func nondeterminism(s source) (found []string) {
	if s.test() || s.name == "run.go" || !slices.ContainsFunc(simulatedFolders, func(f string) bool { return within(s.pkg, f) }) {
		return nil
	}
	imported := map[string]string{} // by its name in this file
	for _, spec := range s.Imports {
		pkg := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(strings.TrimSuffix(pkg, "/v2"))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imported[name] = pkg
	}
	for n := range ast.Preorder(s.File) {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, fmt.Sprint(s.lines.Position(n.Pos()), ": a goroutine"))
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && isNondeterministic(imported[x.Name], n.Sel.Name) {
				found = append(found, fmt.Sprintf("%v: %s.%s", s.lines.Position(n.Pos()), x.Name, n.Sel.Name))
			}
		}
	}
	return found
}

func TestSimulatedCodeIsDeterministic(t *testing.T) {
	for _, s := range sources(t) {
		for _, what := range nondeterminism(s) {
			t.Errorf("%s outside run.go", what)
		}
	}
}

func TestNondeterminism(t *testing.T) {
	f := func(pkg, name, text string, want int) {
		t.Helper()
		if got := nondeterminism(parseSource(t, pkg, name, "package p\n"+text)); len(got) != want {
			t.Errorf("%s in %s/%s: got %q, want %d findings", text, pkg, name, got, want)
		}
	}

	f("mem", "a.go", `import "time"; var t time.Duration`, 0)
	f("mem", "a.go", `import "time"; var t = time.Now()`, 1)
	f("mem", "run.go", `import "time"; var t = time.Now()`, 0)
	f("mem", "a_test.go", `import "time"; var t = time.Now()`, 0)
	f("repl", "a.go", `import clock "time"; var t = clock.After(1)`, 1)
	f("repl/internal/isr", "a.go", `func f() { go f() }`, 1)
	f("wire", "a.go", `func f() { go f() }`, 0)
	f("storage", "a.go", `import "math/rand/v2"; var r = rand.New(rand.NewPCG(1, 2))`, 0)
	f("storage", "a.go", `import "math/rand/v2"; var r = rand.Uint64()`, 1)
	f("coord", "a.go", `import "crypto/rand"; var r = rand.Reader`, 1)
}
