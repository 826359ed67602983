package main

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// A pkg is a type-checked package. The exported fields come from go list.
type pkg struct {
	ImportPath, Dir, Export            string
	GoFiles, TestGoFiles, XTestGoFiles []string
	DepOnly                            bool
	Module                             struct {
		Path, Dir string
		Main      bool
	}

	fset  *token.FileSet
	files []*ast.File
	info  *types.Info
}

func goCommand(args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	return cmd.Output()
}

// load returns the packages of a tree and their dependencies in this module, each after its imports.
func load(tree string) ([]*pkg, error) {
	out, err := goCommand("list", "-json", "-export", "-deps", "./"+tree+"/...")
	if err != nil {
		return nil, err
	}
	fset, exports := token.NewFileSet(), map[string]string{}
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	var all []*pkg
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		p := &pkg{fset: fset}
		if err := list.Decode(p); err != nil {
			return nil, err
		}
		exports[p.ImportPath] = p.Export
		if !p.Module.Main {
			continue
		}
		if err := p.check(imports); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

func (p *pkg) check(imports types.Importer) error {
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(p.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		p.files = append(p.files, file)
	}
	p.info = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
	_, err := (&types.Config{Importer: imports}).Check(p.ImportPath, p.fset, p.files, p.info)
	return err
}

// callee returns the full and the short name of the function or variable that is called.
func (p *pkg) callee(call *ast.CallExpr) (full, short string) {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	if name == nil {
		return "", ""
	}
	if f, ok := p.info.Uses[name].(*types.Func); ok {
		return f.Origin().FullName(), name.Name
	}
	return "", name.Name
}

// diskCalls holds the full names of the functions that reach the disk, directly or not.
type diskCalls map[string]bool

var diskMethod = regexp.MustCompile(`^\((.*\.(FS|File|Volume|Store)|io\.(Reader|Writer)At)\)\.`)

func (d diskCalls) has(name string) bool {
	if diskMethod.MatchString(name) {
		return !strings.HasSuffix(name, ".Close") && !strings.HasSuffix(name, ".Name")
	}
	return d[name]
}

// add takes the functions of a package whose imports have been added.
func (d diskCalls) add(p *pkg) {
	for known := -1; known < len(d); {
		known = len(d)
		for _, file := range p.files {
			for _, decl := range file.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && d.calledIn(p, f) {
					d[p.info.Defs[f.Name].(*types.Func).FullName()] = true
				}
			}
		}
	}
}

func (d diskCalls) calledIn(p *pkg, f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f) {
		if call, ok := node.(*ast.CallExpr); ok {
			if name, _ := p.callee(call); d.has(name) {
				return true
			}
		}
	}
	return false
}
