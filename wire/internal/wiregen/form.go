package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"strings"
)

// A form says how one Go type is encoded. In its code, $ stands for the value.
type form struct {
	layout  string // its name in the manual
	minSize int    // in bytes, not counting nested
	zero    string // an expression
	encode  string // statements that append to dst
	decode  string // statements that read from r

	imported *form // has the code for package peer, if that of package wire calls unexported methods

	nested  *structure // if the type is a struct
	element *structure // if it is a slice of structs
	mapped  *structure // if it is a map of structs
}

// in returns the form whose code compiles in package peer, or else in package wire.
func (f *form) in(peer bool) *form {
	if peer && f.imported != nil {
		return f.imported
	}
	return f
}

// A primitive is a form that one expression writes and one reads.
type primitive struct {
	layout      string
	minSize     int
	zero        string
	write, read string
}

// primitives is keyed by a Go type, followed by the field's option if it has one.
var primitives = map[string]primitive{
	"int8":         {"i8", 1, "0", "Append8(dst, $)", "r.I8()"},
	"int16":        {"i16", 2, "0", "Append16(dst, $)", "r.I16()"},
	"int32":        {"i32", 4, "0", "Append32(dst, $)", "r.I32()"},
	"int64":        {"i64", 8, "0", "Append64(dst, $)", "r.I64()"},
	"uint8":        {"u8", 1, "0", "Append8(dst, $)", "r.U8()"},
	"uint16":       {"u16", 2, "0", "Append16(dst, $)", "r.U16()"},
	"uint32":       {"u32", 4, "0", "Append32(dst, $)", "r.U32()"},
	"uint64":       {"u64", 8, "0", "Append64(dst, $)", "r.U64()"},
	"float64":      {"f64", 8, "0", "AppendFloat(dst, $)", "ReadFloat(r)"},
	"bool":         {"bool", 1, "false", "AppendBool(dst, $)", "r.Bool()"},
	"UUID":         {"uuid", 16, "UUID{}", "append(dst, $[:]...)", "r.UUID()"},
	"string":       {"string", 1, `""`, "AppendString(dst, $)", "r.String()"},
	"string text":  {"string", 1, `""`, "AppendText(dst, $)", "r.String()"},
	"string long":  {"bytes", 1, `""`, "AppendString(dst, $)", "string(r.Bytes())"},
	"[]byte":       {"bytes", 1, "nil", "AppendBytes(dst, $)", "r.Bytes()"},
	"[]byte clone": {"bytes", 1, "nil", "AppendBytes(dst, $)", "ReadClone(r)"},
	"[]byte copy":  {"bytes", 1, "nil", "AppendBytes(dst, $)", "append($[:0], r.Bytes()...)"},
	"Batch":        {"bytes", 1, "nil", "AppendBytes(dst, $)", "ReadBatch(r)"},
	"[]string":     {"[]string", 1, "nil", "AppendStrings(dst, $)", "ReadStrings(r, $)"},
}

func (p primitive) form() *form {
	return &form{layout: p.layout, minSize: p.minSize, zero: p.zero, encode: "dst = " + p.write, decode: "$ = " + p.read}
}

// bind puts a value into the code of a form.
func bind(code, value string) string { return strings.ReplaceAll(code, "$", value) }

// fieldForm returns the form of f, or nil if it is skipped.
func (l *loader) fieldForm(f *field) (*form, error) {
	switch f.option {
	case "skip":
		return nil, nil
	case "custom":
		return primitive{f.custom, 1, "nil", "append" + f.name + "(dst, $)", "read" + f.name + "(r)"}.form(), nil
	}
	return l.form(f.declared, f.option)
}

func (l *loader) form(typ ast.Expr, option string) (*form, error) {
	name := typeName(typ)
	if p, ok := l.primitive(name, option); ok {
		return p.form(), nil
	}
	if slice, ok := typ.(*ast.ArrayType); ok && slice.Len == nil {
		return l.sliceForm(slice.Elt, option)
	}
	if m, ok := typ.(*ast.MapType); ok && option == "" {
		return l.mapForm(m)
	}
	if m, ok := l.decls[name].typ.(*ast.MapType); ok {
		return l.form(m, option)
	}
	if !l.isStruct(name) || option != "" {
		return nil, errNoForm(name, option)
	}
	s, err := l.structure(name)
	if err != nil {
		return nil, err
	}
	f := &form{layout: name, zero: name + "{}", encode: "dst = $.append(dst)", decode: "$.decode(r)", nested: s}
	if s.api != nil {
		f.encode, f.decode = "dst = $.AppendTo(dst, 0)", "$.Decode(r, 0)"
	} else if !s.peer {
		f.imported = &form{encode: "dst = append" + name + "(&$, dst)", decode: "decode" + name + "(&$, r)"}
	}
	return f, nil
}

// typeName spells a type as the generated code does, which needs no qualifier for package wire.
func typeName(typ ast.Expr) string { return strings.ReplaceAll(types.ExprString(typ), "wire.", "") }

// size returns the length of the shortest encoding.
func (f *form) size() int {
	if f.nested != nil {
		return f.nested.minSize()
	}
	return f.minSize
}

// mapForm is a counted array of keys and values. Only package peer has the functions for it.
func (l *loader) mapForm(m *ast.MapType) (*form, error) {
	key, keyErr := l.form(m.Key, "")
	value, valueErr := l.form(m.Value, "")
	if err := cmp.Or(keyErr, valueErr); err != nil {
		return nil, err
	}
	keyCode, valueCode := key.in(true), value.in(true)
	entry := fmt.Sprintf("key %s, value %s", typeName(m.Key), typeName(m.Value))
	return &form{
		layout: fmt.Sprintf("map[%s]%s", key.layout, value.layout), minSize: 1, zero: "nil", mapped: value.structure(),
		encode: fmt.Sprintf("dst = appendMap(dst, $, func(dst []byte, %s) []byte {\n%s\n%s\nreturn dst\n})",
			entry, bind(keyCode.encode, "key"), bind(valueCode.encode, "value")),
		decode: fmt.Sprintf("$ = readMap(r, %d, func() (%s) {\n%s\n%s\nreturn key, value\n})",
			key.size()+value.size(), entry, bind(keyCode.decode, "key"), bind(valueCode.decode, "value")),
	}, nil
}

// structure returns the struct that the layout names, or nil.
func (f *form) structure() *structure { return cmp.Or(f.nested, f.element, f.mapped) }

// primitive looks up a type that is in the table, or is defined as one that is.
func (l *loader) primitive(name, option string) (primitive, bool) {
	if p, ok := primitives[strings.TrimSpace(name+" "+option)]; ok {
		return p, true
	}
	base, ok := l.decls[name].typ.(*ast.Ident)
	if !ok {
		return primitive{}, false
	}
	p, ok := primitives[strings.TrimSpace(base.Name+" "+option)]
	p.read = name + "(" + p.read + ")"
	if !strings.Contains(base.Name, "int") { // the functions for integers are generic
		p.write = bind(p.write, base.Name+"($)")
	}
	return p, ok
}

func (l *loader) sliceForm(element ast.Expr, option string) (*form, error) {
	e, err := l.form(element, "")
	if err != nil {
		return nil, err
	}
	f := &form{layout: "[]" + e.layout, minSize: 1, zero: "nil", element: e.nested}
	if e.nested != nil && e.nested.api == nil && (option == "" || option == "long") {
		e.nested.inArray = true
		read := "ReadSlice"
		if option == "long" {
			read = "ReadLongSlice"
		}
		f.encode = fmt.Sprintf("dst = AppendSlice(dst, $, (*%s).append)", e.nested.name)
		f.decode = fmt.Sprintf("$ = %s(r, $, (*%s).least, (*%[2]s).decode)", read, e.nested.name)
		if !e.nested.peer {
			f.imported = &form{
				encode: fmt.Sprintf("dst = AppendSlice(dst, $, append%s)", e.nested.name),
				decode: fmt.Sprintf("$ = %s(r, $, least%s, decode%[2]s)", read, e.nested.name),
			}
		}
		return f, nil
	}
	count, ok := map[string]string{"": "r.ArrayLen(%d)", "long": "r.Count(%d)"}[option]
	if !ok || e.nested != nil || strings.HasPrefix(e.layout, "[]") {
		return nil, errNoForm("[]"+types.ExprString(element), option)
	}
	const loop = "\nfor j := range $ {\n%s\n}"
	f.encode = fmt.Sprintf("dst = AppendCount(dst, len($))"+loop, bind(e.encode, "$[j]"))
	f.decode = fmt.Sprintf("$ = Resize($, "+count+")"+loop, e.size(), bind(e.decode, "$[j]"))
	return f, nil
}

func errNoForm(typ, option string) error {
	if option != "" {
		return fmt.Errorf("wire:%s does not apply to type %s", option, typ)
	}
	return fmt.Errorf("type %s has no encoding", typ)
}
