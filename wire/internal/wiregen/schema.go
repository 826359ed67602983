package main

import "go/ast"

// A schema is everything that packages wire and peer declare about their messages.
type schema struct {
	apis    []*api       // ascending by key
	structs []*structure // the messages and all that they contain
}

// usedBy returns the structs for which one package needs code, and those of them that its arrays hold.
func (all *schema) usedBy(peer bool) (used, inArray map[*structure]bool) {
	used, inArray = map[*structure]bool{}, map[*structure]bool{}
	var visit func(*structure)
	visit = func(s *structure) {
		if s == nil || s.api != nil && s.peer != peer { // a message has exported methods
			return
		}
		used[s] = true
		for _, element := range s.uses {
			inArray[element] = true
			visit(element)
		}
		for _, f := range s.fields {
			if f.form == nil {
				continue
			}
			if f.form.element != nil {
				inArray[f.form.element] = true
			}
			visit(f.form.structure())
		}
	}
	for _, a := range all.apis {
		visit(a.request)
		visit(a.response)
	}
	return used, inArray
}

// An api is one kind of request.
type api struct {
	name                   string
	key                    int
	minVersion, maxVersion int
	memory                 int
	doc                    string // of the request
	request, response      *structure
}

// A structure is a struct that has a form on the wire.
type structure struct {
	name     string
	api      *api // nil unless it is a message
	fields   []*field
	sections []section    // from its since directives
	manual   []string     // the layout of a hand-written codec
	uses     []*structure // those that manual names
	peer     bool         // package peer declares it
	checked  bool         // it has a check method
	inArray  bool         // it is the element of some array
}

// A field is one field of a structure.
type field struct {
	name     string
	declared ast.Expr
	form     *form  // nil if it is skipped
	option   string // the directive that changes its form, if any
	custom   string // with the option "custom": its layout
	moved    bool   // a since directive places it
	absent   string // its default, if that is not zero

	ifField, ifValue string // the condition of its presence, if any
}

// A section is a run of fields that are present from the same version.
type section struct {
	since int
	each  string // the array for each of whose elements the run is repeated, if any
	refs  []ref
}

// A ref names a field from a structure, or from an element of the section's array.
type ref struct {
	path string
	*field
}

// layout returns the sections of s in the order of their bytes.
func (s *structure) layout() []section {
	var first section
	for _, f := range s.fields {
		if f.form != nil && !f.moved {
			first.refs = append(first.refs, ref{f.name, f})
		}
	}
	if len(first.refs) == 0 {
		return s.sections
	}
	return append([]section{first}, s.sections...)
}

// minSize returns the length of the shortest encoding of s in version 0.
func (s *structure) minSize() (size int) {
	for _, sec := range s.layout() {
		for _, f := range sec.refs {
			if sec.since > 0 || sec.each != "" || f.ifField != "" {
				continue
			}
			size += f.form.size()
		}
	}
	return size
}
