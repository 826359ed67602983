package sim

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// errorTextReaders lists the files of the product that may match the text of an error, each with its reason.
var errorTextReaders = map[string]string{
	"internal/text/wiretext/wiretext.go":      "the codec of released messages",
	"bench/internal/demo/avalanche.go":        "the demo checks the message that a producer sees",
	"broker/internal/ops/clusterfile/plan.go": "it only chooses the line number to show beside the controller's error",
	"storage/dump_journal.go":                 "it compares two reads' errors with each other, whatever their wording",
}

var (
	matchingCall = regexp.MustCompile(`^(strings\.(Contains|Has|Cut|Index|LastIndex|EqualFold|Fields|Split)|fmt\.Sscan)|\.(MatchString|FindString\w*)$`)
	messageField = regexp.MustCompile(`\.(Error|Message|Reason|Detail|Cause|Failure)$`)
)

// errorTextMatches returns where a file searches an error's text or a message field, or compares an
// error's text with anything but "". It does not follow text through variables.
func errorTextMatches(s source) (found []token.Pos) {
	errorText := func(e ast.Expr) bool { return e != nil && strings.HasSuffix(types.ExprString(e), ".Error()") }
	message := func(e ast.Expr) bool { return errorText(e) || messageField.MatchString(types.ExprString(e)) }
	empty := func(e ast.Expr) bool { return types.ExprString(e) == `""` }
	ast.Inspect(s.File, func(n ast.Node) bool {
		matches := false
		switch n := n.(type) {
		case *ast.CallExpr:
			matches = slices.ContainsFunc(n.Args, message) && matchingCall.MatchString(types.ExprString(n.Fun))
		case *ast.BinaryExpr:
			matches = (n.Op == token.EQL || n.Op == token.NEQ) && (errorText(n.X) || errorText(n.Y)) && !empty(n.Y)
		case *ast.SwitchStmt:
			matches = errorText(n.Tag)
		}
		if matches {
			found = append(found, n.Pos())
		}
		return true
	})
	return found
}

func TestNoDecisionByErrorText(t *testing.T) {
	used := map[string]bool{}
	for _, s := range sources(t) {
		if s.test() || strings.HasPrefix(s.pkg+"/", "sim/") {
			continue
		}
		file := s.pkg + "/" + s.name
		for _, pos := range errorTextMatches(s) {
			used[file] = true
			if errorTextReaders[file] == "" {
				t.Errorf("%s matches the text of an error; use a code, a type or errors.Is", s.lines.Position(pos))
			}
		}
	}
	for file := range errorTextReaders {
		if !used[file] {
			t.Errorf("%s no longer matches the text of an error; remove its exception", file)
		}
	}
}

func TestErrorTextMatches(t *testing.T) {
	f := func(statement string, want int) {
		t.Helper()
		if got := errorTextMatches(parseSource(t, "p", "a.go", "package p; func f() { "+statement+" }")); len(got) != want {
			t.Errorf("%s: %d matches, want %d", statement, len(got), want)
		}
	}

	f(`_ = strings.Contains(err.Error(), "busy")`, 1)
	f(`fmt.Sscanf(f.Reason, "offset %d", &at)`, 1)
	f(`_ = pattern.MatchString(e.Message)`, 1)
	f(`_ = status.Error == errOld.Error()`, 1)
	f(`switch err.Error() {}`, 1)
	f(`_ = err.Error() == ""`, 0)
	f(`_ = strings.TrimPrefix(err.Error(), "json: ")`, 0)
}
