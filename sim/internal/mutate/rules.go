package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// The rules go by names, and for guards by the names of types too.
var (
	syncName  = regexp.MustCompile(`^(f?[sS]ync|[fF]lush|makeDurable)`)
	waitName  = regexp.MustCompile(`^([wW]ait|[aA]wait)`)
	waitState = regexp.MustCompile(`(?i)running|inflight|quiesce|\bbusy|await`)
	guarded   = regexp.MustCompile(`(?i)epoch|term\b|commit|watermark|flushed|durable|persisted|stable|counted|\.(applied|match|vote|cuts)\b`)
)

// chosenMutant matches the switches of the build tag "mutants", which are off here.
var chosenMutant = regexp.MustCompile(`^(mem\.M|m)utant\(`)

// A mutant is one fault. Its id is its position in the list of all, from 1.
type mutant struct {
	id   int
	name string // file, function and change; it stays the same when lines move
	at   token.Position
}

// An insertion puts text into a source file.
type insertion struct {
	offset int
	text   string
}

// A planter finds the mutants of one file after another.
type planter struct {
	disk    diskCalls
	mutants []mutant
	names   map[string]int // how often each was used

	// Of the current file.
	pkg              *pkg
	source           []byte
	function         string
	opening, closing []insertion // outer nodes first
}

// plant returns the source of a file with all its mutants, or nil if it has none.
func (p *planter) plant(in *pkg, file *ast.File, source []byte) []byte {
	p.pkg, p.source, p.opening, p.closing = in, source, nil, nil
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			p.function = f.Name.Name
			ast.PreorderStack(f, nil, p.visit)
		}
	}
	if len(p.opening) == 0 {
		return nil
	}
	slices.Reverse(p.closing)
	all := slices.Concat(p.closing, p.opening)
	all = append(all, insertion{p.offset(file.Name.End()), fmt.Sprintf("; import %q", in.Module.Path+"/"+switchPackage)})
	slices.SortStableFunc(all, func(a, b insertion) int { return a.offset - b.offset })
	mutated := slices.Clone(source)
	for _, x := range slices.Backward(all) {
		mutated = slices.Insert(mutated, x.offset, []byte(x.text)...)
	}
	return mutated
}

func (p *planter) offset(pos token.Pos) int { return p.pkg.fset.Position(pos).Offset }

func (p *planter) text(n ast.Node) string {
	return string(p.source[p.offset(n.Pos()):p.offset(n.End())])
}

// wrap adds a mutant by putting code around a node. In that code, $ stands for the mutant's id.
func (p *planter) wrap(n ast.Node, kind, change, before, after string) {
	at := p.pkg.fset.Position(n.Pos())
	file := strings.TrimPrefix(at.Filename, p.pkg.Module.Dir+"/")
	name := fmt.Sprintf("%s %s: %s %s", file, p.function, kind, strings.Join(strings.Fields(change), " "))
	p.names[name]++
	if count := p.names[name]; count > 1 {
		name += fmt.Sprintf(" (%d)", count)
	}
	id := len(p.mutants) + 1
	p.mutants = append(p.mutants, mutant{id, name, at})
	p.opening = append(p.opening, insertion{at.Offset, strings.ReplaceAll(before, "$", fmt.Sprint(id))})
	p.closing = append(p.closing, insertion{p.offset(n.End()), strings.ReplaceAll(after, "$", fmt.Sprint(id))})
}

func (p *planter) visit(n ast.Node, parents []ast.Node) bool {
	switch n := n.(type) {
	case *ast.IfStmt:
		assertion := len(n.Body.List) == 1 && strings.HasPrefix(p.text(n.Body.List[0]), "panic(")
		return !assertion
	case *ast.ExprStmt:
		p.dropStatement(n, parents[len(parents)-1])
	case *ast.CallExpr:
		p.dropGuard(n, parents)
		p.dropBound(n)
		p.dropResult(n, parents[len(parents)-1])
	case ast.Expr:
		p.dropGuard(n, parents)
	}
	return true
}

// dropStatement drops a wait or a sync whose result is not used.
func (p *planter) dropStatement(s *ast.ExprStmt, parent ast.Node) {
	_, inBlock := parent.(*ast.BlockStmt)
	_, inCase := parent.(*ast.CaseClause)
	if !inBlock && !inCase {
		return
	}
	kind, what := "wait", s.X // unless it is a call, it receives from a channel
	if call, ok := s.X.(*ast.CallExpr); ok {
		what = call.Fun
		if _, name := p.pkg.callee(call); syncName.MatchString(name) || strings.HasPrefix(name, "Require") { // repl's word for demanding a flush
			kind = "sync"
		} else if !waitName.MatchString(name) {
			return
		}
	}
	p.wrap(s, kind, p.text(what), "if !mutantswitch.On($) { ", " }")
}

// dropResult drops the error of a call that reaches the disk, and a sync that returns only an error.
func (p *planter) dropResult(call *ast.CallExpr, parent ast.Node) {
	switch parent.(type) {
	case *ast.ExprStmt, *ast.DeferStmt, *ast.GoStmt:
		return
	}
	full, short := p.pkg.callee(call)
	result := p.pkg.info.TypeOf(call)
	if pair, ok := result.(*types.Tuple); ok && pair.Len() == 2 && pair.At(1).Type().String() == "error" && p.disk.has(full) {
		p.wrap(call, "error", p.text(call.Fun), "mutantswitch.Of(", ").Err($)")
	}
	if result.String() != "error" {
		return
	}
	if p.disk.has(full) {
		p.wrap(call, "error", p.text(call.Fun), "mutantswitch.Err($, ", ")")
	}
	if syncName.MatchString(short) || strings.Contains(full, "syncGuard)") {
		p.wrap(call, "sync", p.text(call.Fun), "mutantswitch.Call($, func() error { return ", " })")
	}
}

// dropBound drops each operand of min or max that is an epoch, a term or a commit point.
func (p *planter) dropBound(call *ast.CallExpr) {
	full, name := p.pkg.callee(call)
	if full != "" || name != "min" && name != "max" || p.pkg.info.Types[call].Value != nil {
		return
	}
	var operands []string
	for _, arg := range call.Args {
		operands = append(operands, p.text(arg))
	}
	for i, operand := range operands {
		if guarded.MatchString(operand) {
			rest := strings.Join(slices.Concat(operands[:i], operands[i+1:]), ", ")
			p.wrap(call, "guard", name+" without "+operand, "mutantswitch.Value($, ", ", "+name+"("+rest+"))")
		}
	}
}

// dropGuard drops one term of a condition.
func (p *planter) dropGuard(term ast.Expr, parents []ast.Node) {
	value := p.pkg.info.Types[term]
	if !value.IsValue() || value.Value != nil || types.Default(value.Type) != types.Typ[types.Bool] {
		return
	}
	words := p.text(term)
	dropped, ok := neutralValue(term, parents)
	if !ok || chosenMutant.MatchString(words) {
		return
	}
	switch x := term.(type) {
	case *ast.ParenExpr, *ast.UnaryExpr:
		return
	case *ast.BinaryExpr:
		if x.Op == token.LAND && dropped || x.Op == token.LOR && !dropped {
			return // its operands are dropped one by one
		}
		words += " " + p.pkg.info.TypeOf(x.X).String()
	case *ast.CallExpr:
		if strings.Contains(words, "func(") {
			return // the function has mutants of its own
		}
	}
	kind := "guard"
	if !guarded.MatchString(words) {
		if !waitState.MatchString(words) {
			return
		}
		kind = "wait"
	}
	p.wrap(term, kind, fmt.Sprint(p.text(term), " is ", dropped), "mutantswitch.Value($, ", fmt.Sprint(", ", dropped, ")"))
}

// neutralValue returns the value with which a term guards nothing, if it is part of a condition.
func neutralValue(term ast.Expr, parents []ast.Node) (value, ok bool) {
	last := len(parents) - 1
	switch parent := parents[last].(type) {
	case *ast.ParenExpr:
		return neutralValue(parent, parents[:last])
	case *ast.UnaryExpr:
		value, ok = neutralValue(parent, parents[:last])
		return !value, ok && parent.Op == token.NOT
	case *ast.BinaryExpr:
		return parent.Op == token.LAND, parent.Op == token.LAND || parent.Op == token.LOR
	case *ast.IfStmt:
		return !exits(parent.Body.List), true
	case *ast.CaseClause, *ast.ForStmt:
		return false, true
	}
	_, comparison := term.(*ast.BinaryExpr)
	return true, comparison
}

// exits reports whether a block skips the statements that follow it.
func exits(block []ast.Stmt) bool {
	return slices.ContainsFunc(block, func(s ast.Stmt) bool {
		_, returns := s.(*ast.ReturnStmt)
		_, branches := s.(*ast.BranchStmt)
		return returns || branches
	})
}
