package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A loader builds a schema from source files.
type loader struct {
	schema
	decls    map[string]decl       // every type of both packages
	checked  map[string]bool       // the types with a check method
	messages map[string]*api       // by the name of the request and of the response
	loaded   map[string]*structure // nil while its fields are being loaded
}

// A decl is the declaration of a type.
type decl struct {
	typ        ast.Expr
	doc        string
	directives []directive
	peer       bool // it is in package peer
}

func load(root fs.FS) (*schema, error) {
	l := &loader{
		decls:    map[string]decl{},
		checked:  map[string]bool{},
		messages: map[string]*api{},
		loaded:   map[string]*structure{},
	}
	for _, dir := range []string{wireDir, peerDir} {
		if err := l.parseFiles(root, dir); err != nil {
			return nil, err
		}
	}
	if err := l.findAPIs(); err != nil {
		return nil, err
	}
	for _, a := range l.apis {
		var err error
		if a.request, err = l.structure(a.name + "Request"); err != nil {
			return nil, err
		}
		if a.response, err = l.structure(a.name + "Response"); err != nil {
			return nil, err
		}
	}
	for name, d := range l.decls {
		switch s := l.loaded[name]; {
		case s == nil && len(d.directives) > 0:
			return nil, fmt.Errorf("%s has directives, but is part of no message", name)
		case s != nil && s.inArray && s.minSize() == 0:
			return nil, fmt.Errorf("%s takes no bytes, so the input would not bound an array of it", name)
		}
	}
	return &l.schema, l.checkImported()
}

// checkImported refuses the structs of package wire for which package peer cannot have code.
func (l *loader) checkImported() error {
	used, _ := l.usedBy(true)
	for _, s := range l.structs {
		custom := slices.ContainsFunc(s.fields, func(f *field) bool { return f.option == "custom" })
		if used[s] && !s.peer && (s.checked || custom) {
			return fmt.Errorf("wire.%s cannot be used outside its package: it has a check or a custom field", s.name)
		}
	}
	return nil
}

func (l *loader) parseFiles(root fs.FS, dir string) error {
	names, err := fs.Glob(root, dir+"/*.go")
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_gen.go") || strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		before := l.countDirectives()
		for _, d := range file.Decls {
			if err := l.declare(d, dir == peerDir); err != nil {
				return err
			}
		}
		if l.countDirectives()-before != len(directives(file.Comments...)) {
			return fmt.Errorf("%s has a directive outside the doc comment of a type", name)
		}
	}
	return nil
}

func (l *loader) countDirectives() (n int) {
	for _, d := range l.decls {
		n += len(d.directives)
	}
	return n
}

func (l *loader) declare(d ast.Decl, peer bool) error {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Recv != nil && d.Name.Name == "check" {
			l.checked[strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*")] = true
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if t, ok := spec.(*ast.TypeSpec); ok {
				if other, taken := l.decls[t.Name.Name]; taken && other.peer != peer {
					return fmt.Errorf("both packages declare %s", t.Name.Name)
				}
				doc := cmp.Or(t.Doc, d.Doc, new(ast.CommentGroup))
				l.decls[t.Name.Name] = decl{t.Type, doc.Text(), directives(doc), peer}
			}
		}
	}
	return nil
}

func (l *loader) findAPIs() error {
	for _, name := range slices.Sorted(maps.Keys(l.decls)) {
		for _, d := range l.decls[name].directives {
			if d.verb != "api" {
				continue
			}
			a, err := parseAPI(name, d.text)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			a.doc = l.decls[name].doc
			l.apis = append(l.apis, a)
			l.messages[name], l.messages[a.name+"Response"] = a, a
		}
	}
	slices.SortStableFunc(l.apis, func(a, b *api) int { return a.key - b.key })
	for i, a := range l.apis {
		if a.key != i+1 {
			return fmt.Errorf("%s has key %d, want %d: keys count from 1 without gaps or repeats", a.name, a.key, i+1)
		}
	}
	return nil
}

func (l *loader) isStruct(name string) bool {
	_, ok := l.decls[name].typ.(*ast.StructType)
	return ok
}

// structure returns the struct of that name, which it adds to the schema on first use.
func (l *loader) structure(name string) (*structure, error) {
	switch s, seen := l.loaded[name]; {
	case s != nil:
		return s, nil
	case seen:
		return nil, fmt.Errorf("%s contains itself", name)
	case !l.isStruct(name):
		return nil, fmt.Errorf("there is no struct %s", name)
	}
	l.loaded[name] = nil
	s := &structure{name: name, api: l.messages[name], checked: l.checked[name], peer: l.decls[name].peer}
	l.structs = append(l.structs, s)
	if err := l.fill(s, l.decls[name]); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	l.loaded[name] = s
	return s, nil
}

func (l *loader) fill(s *structure, from decl) (err error) {
	for _, f := range from.typ.(*ast.StructType).Fields.List {
		if f.Names == nil { // embedded
			s.fields = append(s.fields, &field{name: typeName(f.Type), declared: f.Type})
		}
		for _, name := range f.Names {
			s.fields = append(s.fields, &field{name: name.Name, declared: f.Type})
		}
	}
	for _, d := range from.directives {
		if err := s.apply(d); err != nil {
			return fmt.Errorf("wire:%s %s: %w", d.verb, d.text, err)
		}
	}
	if s.manual != nil {
		return l.fillManual(s)
	}
	for _, f := range s.fields {
		if f.form, err = l.fieldForm(f); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	// Paths lead through nested structs, so they come after the forms.
	for _, d := range from.directives {
		if d.verb != "since" {
			continue
		}
		if err := s.addSections(strings.Fields(d.text)); err != nil {
			return fmt.Errorf("wire:since %s: %w", d.text, err)
		}
	}
	return nil
}

var arrayOfStructs = regexp.MustCompile(`\[\]([A-Z]\w*)`)

// fillManual loads the elements of the arrays in a hand-written layout.
func (l *loader) fillManual(s *structure) error {
	for _, match := range arrayOfStructs.FindAllStringSubmatch(strings.Join(s.manual, " "), -1) {
		element, err := l.structure(match[1])
		if err != nil {
			return err
		}
		element.inArray = true
		s.uses = append(s.uses, element)
	}
	return nil
}
