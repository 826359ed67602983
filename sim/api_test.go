package sim

import (
	"flag"
	"go/ast"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

var updateAPI = flag.Bool("update-api", false, "rewrite the list of exported names")

const apiFile = "../testdata/api.txt"

// promised are the packages that the manual shows. Of wire, only the names that the others use are promised.
var promised = []string{"client", "client/oauth", "sim/teralogtest", "wire"}

// TestExportedNames makes each change of their API show in a diff.
func TestExportedNames(t *testing.T) {
	var names []string
	for _, s := range sources(t) {
		if !s.test() && slices.Contains(promised, s.pkg) {
			for _, name := range exported(s.File) {
				names = append(names, s.pkg+"."+name)
			}
		}
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if *updateAPI {
		if err := os.WriteFile(apiFile, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(apiFile)
	if err != nil {
		t.Fatal(err)
	}
	listed := slices.Sorted(strings.FieldsSeq(string(text)))
	report := func(these, others []string, problem string) {
		for _, name := range these {
			if _, found := slices.BinarySearch(others, name); !found {
				t.Errorf("%s %s, run `go test ./sim -run ExportedNames -update-api`", name, problem)
			}
		}
	}
	report(names, listed, "is new; if users need it")
	report(listed, names, "is gone; if it was not promised")
}

// exported lists a file's exported declarations and members. It includes every type
// that an exported one embeds, since its members are promoted.
func exported(file *ast.File) (names []string) {
	add := func(prefix string, idents ...*ast.Ident) {
		for _, id := range idents {
			if id.IsExported() {
				names = append(names, prefix+id.Name)
			}
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.ValueSpec:
			add("", n.Names...)
		case *ast.FuncDecl:
			if n.Recv == nil {
				add("", n.Name)
			} else if owner := receiver(n); ast.IsExported(owner) {
				add(owner+".", n.Name)
			}
		case *ast.TypeSpec:
			if add("", n.Name); !n.Name.IsExported() {
				break
			}
			for _, f := range members(n) {
				if add(n.Name.Name+".", f.Names...); f.Names == nil {
					names = append(names, n.Name.Name+".("+strings.ReplaceAll(types.ExprString(f.Type), " ", "")+")")
				}
			}
		}
		return false
	})
	return names
}

func TestExported(t *testing.T) {
	got := exported(parseSource(t, "p", "a.go", `package p
		const A, b = 1, 2
		type T[K any] struct { X, y int; *inner }
		type inner struct { Z int }
		type I interface { M() }
		func (*T[K]) Do() { var Local int }
		func (inner) Hidden() {}
		func F() {}`).File)
	if want := "A T T.X T.(*inner) I I.M T.Do F"; strings.Join(got, " ") != want {
		t.Fatalf("got %v, want %s", got, want)
	}
}
