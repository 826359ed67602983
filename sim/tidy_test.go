package sim

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

const module = "github.com/teralog/teralog"

// arrows says which room may import which, outside modules included. An
// arrow that is not here is a decision to be made, not a line to be added.
var arrows = map[string][]string{
	".":           {"internal/cli/exitcode", "broker", "bench", "client/cli", "sim", "storage", "wire"},
	"mem":         {"github.com/valyala/bytebufferpool"},
	"raft":        {},
	"wire":        {"internal/text/wiretext", "internal/auth/bearer", "internal/base/task", "mem", "internal/transport", "internal/base/ratelimit", "github.com/klauspost/compress"},
	"storage":     {"internal/rules/keyindex", "wire", "mem", "golang.org/x/sys"},
	"repl":        {"internal/base/task", "storage", "wire", "mem", "internal/base/ratelimit"},
	"coord":       {"internal/rules/placement", "internal/rules/keyindex", "raft", "storage", "wire", "mem", "internal/rules/kafkaconfig"},
	"broker":      {"internal/schema/schemaregistry", "internal/text/wiretext", "internal/base/resolve", "internal/rules/balance", "internal/rules/placement", "internal/smallfile", "internal/rules/topicchange", "internal/rules/groupwhy", "internal/rules/delaysearch", "internal/auth/certdir", "internal/auth/bearer", "internal/auth/oauth", "internal/rules/keyindex", "internal/transport", "internal/cli/exitcode", "internal/base/task", "internal/schema/recordjson", "internal/api/fault", "coord", "repl", "raft", "storage", "wire", "mem", "internal/rules/clusterhealth", "internal/rules/handlertopic", "internal/rules/mirrorcheck", "internal/rules/kafkaconfig", "internal/base/ratelimit", "internal/api/brokerapi", "internal/api/kafkagroup", "internal/api/backupapi", "internal/api/manageapi"},
	"client":      {"internal/text/wiretext", "internal/base/resolve", "internal/rules/balance", "internal/smallfile", "internal/rules/delaysearch", "internal/api/brokerapi", "internal/auth/bearer", "internal/base/task", "wire", "mem", "internal/rules/mirrorcheck", "internal/rules/clusterhealth", "internal/rules/handlertopic", "internal/api/backupapi", "internal/api/manageapi"},
	"client/cli":  {"internal/schema/schemaregistry", "internal/text/wiretext", "internal/base/resolve", "internal/rules/clusterhealth", "internal/smallfile", "internal/rules/topicchange", "internal/rules/groupwhy", "internal/auth/certdir", "client/oauth", "internal/cli/exitcode", "client/seek", "internal/base/task", "internal/schema/recordjson", "internal/api/fault", "client", "wire", "internal/rules/kafkaconfig", "client/cli/internal/kafkadump", "internal/api/brokerapi", "internal/api/kafkagroup", "internal/api/manageapi"},
	"bench":       {"internal/auth/certdir", "internal/cli/exitcode", "internal/base/task", "internal/testkit/launch", "internal/api/fault", "client", "wire", "mem", "golang.org/x/sys"},
	"sim":         {"internal/cli/exitcode", "internal/base/task", "internal/testkit/launch", "broker", "coord", "repl", "raft", "storage", "wire", "mem", "client", "bench", "internal/rules/handlertopic", "internal/rules/mirrorcheck", "internal/api/brokerapi", "internal/api/kafkagroup", "internal/api/backupapi", "internal/api/manageapi"},
	"sim/script":  {},
	"sim/testca":  {},
	"sim/testenv": {},

	"internal/api/backupapi":        {"wire"},
	"internal/api/brokerapi":        {"wire"},
	"wire/internal/wiregen":         {},
	"internal/auth/certdir":         {"internal/smallfile", "wire"},
	"internal/rules/delaysearch":    {"wire"},
	"internal/cli/exitcode":         {},
	"internal/base/task":            {},
	"internal/base/resolve":         {},
	"internal/api/fault":            {"internal/base/resolve", "internal/base/task", "wire", "internal/api/manageapi"},
	"internal/rules/handlertopic":   {"wire"},
	"internal/rules/kafkaconfig":    {"wire"},
	"client/cli/internal/kafkadump": {"wire"},
	"internal/api/kafkagroup":       {"wire"},
	"internal/api/manageapi":        {"wire"},
	"internal/rules/keyindex":       {"wire"},
	"internal/schema/recordjson":    {"wire"},
	"internal/base/ratelimit":       {"mem"},
	"internal/rules/mirrorcheck":    {"wire"},
	"internal/transport":            {"mem", "golang.org/x/sys"},
	"internal/base/build":           {}, // any package may import it
	"internal/base/feature":         {}, // likewise
	"internal/base/syncmap":         {}, // likewise
	"internal/base/cow":             {}, // likewise

	"sim/teralogtest": {"broker", "client", "storage", "wire", "internal/api/fault", "sim/inproc"},
	"sim/testcluster": {"broker", "storage", "wire", "sim/inproc"},

	"sim/inproc":              {"internal/base/task", "broker", "storage", "wire", "mem"},
	"internal/testkit/launch": {},

	"client/oauth":             {"internal/auth/oauth", "wire"},
	"internal/auth/bearer":     {"internal/base/task"},
	"internal/auth/oauth":      {"wire"},
	"internal/testkit/testidp": {},

	"internal/schema/schemaregistry":              {"internal/schema/avro", "internal/schema/protobuf", "internal/auth/oauth", "wire"},
	"internal/schema/avro":                        {"internal/schema/recordjson"},
	"internal/schema/schemaregistry/registrytest": {},
	"internal/schema/protobuf":                    {"internal/schema/recordjson"},

	"internal/rules/balance":       {"wire", "internal/rules/placement"},
	"internal/rules/placement":     {},
	"client/seek":                  {"internal/base/task", "client", "wire"},
	"internal/rules/clusterhealth": {"wire"},
	"internal/rules/groupwhy":      {"wire", "internal/api/brokerapi", "internal/api/kafkagroup", "internal/api/manageapi"},
	"internal/smallfile":           {},
	"internal/text/wiretext":       {},
	"internal/rules/topicchange":   {"wire", "internal/rules/kafkaconfig"},
}

// testHelpers may be imported by every test.
var testHelpers = []string{"sim/script", "sim/testca", "sim/testcluster", "sim/testenv", "internal/testkit/testidp", "internal/schema/schemaregistry/registrytest", "sim/inproc"}

// testArrows says what the tests of a room may import beyond its own arrows.
var testArrows = map[string][]string{
	"client":     {"internal/rules/keyindex", "broker", "storage", "coord"},
	"client/cli": {"broker", "storage"},
	"broker":     {"internal/transport", "client", "internal/testkit/launch"},
	"bench":      {"broker", "storage", "sim/teralogtest"},
	"sim":        {"golang.org/x/sys"}, // mounts
}

// clientInBroker is the one package of the broker that may import the client, so that
// appends and redrives over HTTP need no second implementation.
const clientInBroker = "broker/internal/listener/actions"

// httpRooms are the rooms in which net/http may stand.
var httpRooms = []string{".", "broker", "bench", "client/cli", "client/oauth", "internal/auth/oauth", "internal/testkit/testidp", "internal/schema/schemaregistry", "internal/schema/schemaregistry/registrytest"}

// turned are the rooms that the simulator turns: what they decide depends on
// their arguments alone. Only their run.go may read the clock, wait, start a
// goroutine or draw a number.
var turned = []string{"mem", "storage", "raft", "repl", "coord"}

var clockCalls = map[string][]string{
	"time":         {"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"},
	"math/rand":    nil, // nil: no function of the package but New…
	"math/rand/v2": nil,
	"crypto/rand":  nil,
}

// parent returns the package whose import rules apply to pkg: a package under
// an internal folder inherits those of the folder's owner.
func parent(pkg string) string {
	owner, _, _ := strings.Cut(pkg, "/internal/")
	return owner
}

// untidy lists what in one source file breaks the rules above.
func untidy(room, name string, src any) (faults []string) {
	mayUseClient := room == clientInBroker
	room = parent(room)
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
	if err != nil {
		return []string{err.Error()}
	}
	test := strings.HasSuffix(name, "_test.go")
	fault := func(pos token.Pos, format string, args ...any) {
		faults = append(faults, fmt.Sprintf("%s: %s", fset.Position(pos), fmt.Sprintf(format, args...)))
	}

	imported := map[string]string{} // name in this file → path
	for _, spec := range file.Imports {
		p, _ := strconv.Unquote(spec.Path.Value)
		as := path.Base(p)
		if as == "v2" {
			as = path.Base(path.Dir(p))
		}
		if spec.Name != nil {
			as = spec.Name.Name
		}
		imported[as] = p
		if !allowed(room, p, test) && !(mayUseClient && (p == module+"/client" || p == module+"/internal/seek")) {
			fault(spec.Pos(), "%s may not import %s", room, p)
		}
	}
	pure := !test && slices.Contains(turned, room) && path.Base(filepath.ToSlash(name)) != "run.go"
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			if pure {
				fault(n.Pos(), "a goroutine starts outside run.go")
			}
		case *ast.Field:
			// The runtime refers to every pool until the second collection after its last use. Stopped
			// brokers would count as live meanwhile, which spaces the collections further, without limit.
			if pool, ok := n.Type.(*ast.SelectorExpr); ok && !test && room != "bench" && fmt.Sprint(pool.X) == "sync" && pool.Sel.Name == "Pool" {
				fault(n.Pos(), "a sync.Pool inside a struct keeps all of that struct from being collected")
			}
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok {
				return true
			}
			names, banned := clockCalls[imported[x.Name]]
			if pure && banned && (slices.Contains(names, n.Sel.Name) || names == nil && !strings.HasPrefix(n.Sel.Name, "New") && n.Sel.Name != "PCG" && n.Sel.Name != "Rand") {
				fault(n.Pos(), "%s.%s outside run.go", x.Name, n.Sel.Name)
			}
		}
		return true
	})
	return faults
}

func allowed(room, imp string, test bool) bool {
	first, _, _ := strings.Cut(imp, "/")
	if !strings.Contains(first, ".") {
		return imp != "net/http" && imp != "net/http/pprof" || test || slices.Contains(httpRooms, room)
	}
	if target, ours := strings.CutPrefix(imp, module+"/"); ours {
		if imp = parent(target); imp == room || imp == "internal/base/build" || imp == "internal/base/feature" || imp == "internal/base/syncmap" || imp == "internal/base/cow" {
			return true
		}
	}
	list := arrows[room]
	if test {
		list = slices.Concat(list, testArrows[room], testHelpers, []string{room})
	}
	return slices.ContainsFunc(list, func(ok string) bool {
		return imp == ok || strings.Contains(ok, ".") && strings.HasPrefix(imp, ok+"/")
	})
}

// TestTidy holds the whole module to the arrows and to the clock rule.
func TestTidy(t *testing.T) {
	testenv.Sequential(t)
	files := 0
	err := filepath.WalkDir("..", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if p != ".." && strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" {
				return filepath.SkipDir
			}
			if _, err := os.Stat(filepath.Join(p, "go.mod")); err == nil && p != ".." {
				return filepath.SkipDir // a module of its own
			}
			return nil
		}
		if !strings.HasSuffix(p, ".go") {
			return nil
		}
		files++
		rel, _ := filepath.Rel("..", p)
		room := filepath.ToSlash(filepath.Dir(rel))
		if _, known := arrows[parent(room)]; !known {
			t.Errorf("%s: room %s is not in the table of arrows", rel, room)
		}
		for _, f := range untidy(room, p, nil) {
			t.Error(f)
		}
		return nil
	})
	if err != nil || files < 20 {
		t.Fatalf("looked at %d files: %v", files, err)
	}
}

// TestUntidy plants each kind of fault.
func TestUntidy(t *testing.T) {
	f := func(room, name, src string, want int) {
		t.Helper()
		if got := untidy(room, name, "package p\n"+src); len(got) != want {
			t.Fatalf("%s %s: %q, want %d faults", room, name, got, want)
		}
	}

	f("mem", "a.go", `import "time"; var t time.Duration`, 0)
	f("mem", "a.go", `import "time"; var t = time.Now()`, 1)
	f("mem", "run.go", `import "time"; var t = time.Now()`, 0)
	f("mem", "a_test.go", `import "time"; var t = time.Now()`, 0)
	f("repl", "a.go", `import clock "time"; var t = clock.After(1)`, 1)
	f("repl", "a.go", `func f() { go f() }`, 1)
	f("wire", "a.go", `func f() { go f() }`, 0)
	f("wire", "a.go", `import "sync"; type server struct{ spare sync.Pool }`, 1)
	f("wire", "a.go", `import "sync"; var spare sync.Pool; type server struct{ own *sync.Pool }`, 0)
	f("storage", "a.go", `import "math/rand/v2"; var r = rand.New(rand.NewPCG(1, 2))`, 0)
	f("storage", "a.go", `import "math/rand/v2"; var r = rand.Uint64()`, 1)
	f("coord", "a.go", `import "crypto/rand"; var r = rand.Reader`, 1)
	f("mem", "a.go", `import "`+module+`/wire"`, 1)
	f("storage", "a.go", `import "`+module+`/repl"`, 1)
	f("repl", "a.go", `import "`+module+`/coord"`, 1)
	f("storage", "a.go", `import "golang.org/x/sys/unix"`, 0)
	f("storage", "a.go", `import "github.com/klauspost/compress/zstd"`, 1)
	f("wire", "a.go", `import "github.com/klauspost/compress/zstd"`, 0)
	f("wire", "a.go", `import "net/http"`, 1)
	f("broker", "a.go", `import "net/http"`, 0)
	f("broker/internal/listener/console", "a.go", `import "`+module+`/client"`, 1)
	f("client", "a_test.go", `import "`+module+`/broker"`, 0)
	f("client", "a.go", `import "`+module+`/broker"`, 1)
	f("repl/internal/isr", "a.go", `import "`+module+`/storage"`, 0)
	f("repl/internal/isr", "a.go", `import "`+module+`/coord"`, 1)
	f("repl/internal/isr", "a.go", `func f() { go f() }`, 1)
	f("repl", "a.go", `import "`+module+`/repl/internal/isr"`, 0)
	f("mem", "a.go", `import "example.org/other"`, 1)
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
		} else if s.internal() {
			lines[s.pkg] += s.lines.LineCount()
		}
	}
	tested["sim/inproc"] = true // in package integration, since its tests link the broker
	for pkg, n := range lines {
		if n > maxUntestedLines && !tested[pkg] {
			t.Errorf("%s has %d lines and no tests", pkg, n)
		}
	}
}
