package sim

import (
	"go/ast"
	"regexp"
	"testing"
)

// A bare level does not say which change a condition guards.
func TestCodeNamesFeaturesInsteadOfLevels(t *testing.T) {
	numbered := regexp.MustCompile(`^Level([2-9]|\d\d)$`)
	for _, s := range sources(t) {
		if s.test() || s.pkg == "coord" && s.name == "level.go" {
			continue
		}
		for n := range ast.Preorder(s.File) {
			if id, ok := n.(*ast.Ident); ok && numbered.MatchString(id.Name) {
				t.Errorf("%v: use a constant of internal/feature instead of %s", s.lines.Position(id.Pos()), id.Name)
			}
		}
	}
}
