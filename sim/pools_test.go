package sim

import (
	"go/ast"
	"go/types"
	"testing"
)

func poolFields(s source) (found []*ast.Field) {
	for n := range ast.Preorder(s.File) {
		if field, ok := n.(*ast.Field); ok && types.ExprString(field.Type) == "sync.Pool" {
			found = append(found, field)
		}
	}
	return found
}

// The runtime refers to every pool until the second collection after its last use. Stopped
// brokers would count as live meanwhile, which spaces the collections further, without limit.
func TestNoStructHoldsAPool(t *testing.T) {
	planted := parseSource(t, "p", "a.go", `package p; var spare sync.Pool; type server struct{ own *sync.Pool; inside sync.Pool }`)
	if got := poolFields(planted); len(got) != 1 {
		t.Fatalf("found %d of 1 planted pools", len(got))
	}
	for _, s := range sources(t) {
		if s.test() || within(s.pkg, "bench") {
			continue
		}
		for _, field := range poolFields(s) {
			t.Errorf("%v: a sync.Pool inside a struct keeps all of that struct from being collected", s.lines.Position(field.Pos()))
		}
	}
}
