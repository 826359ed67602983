package avro

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/teralog/teralog/internal/schema/recordjson"
)

const (
	maxDepth         = 100      // nested records, arrays and maps
	maxJSONBytes     = 16 << 20 // per call of AppendJSON
	maxEmptyValues   = 100_000  // values that take no bytes, per call of AppendJSON
	maxDecimalDigits = 1000     // printing a big.Int takes quadratic time
	maxNameBytes     = 1000     // every name in a namespace copies that namespace
	maxTokens        = 500_000  // in the JSON of one schema, which is first read into maps
	maxParsedBytes   = 8 << 20  // of a schema with its references

	// Estimates of memory, without names.
	typeBytes   = 208
	memberBytes = 96 // a field, symbol or branch, in a slice that has grown by doubling
)

var (
	errDepth  = fmt.Errorf("nesting exceeds the limit of %d levels", maxDepth)
	errTokens = fmt.Errorf("the schema exceeds the limit of %d JSON tokens", maxTokens)
	errMemory = fmt.Errorf("the parsed schema exceeds the limit of %d MiB", maxParsedBytes>>20)
)

// A Schema is a parsed Avro type. It is immutable and safe for concurrent use.
type Schema struct {
	kind     string    // a primitive type, record, enum, array, map, union or fixed
	name     string    // full name of a record, enum or fixed
	logical  string    // empty unless known and valid
	scale    int64     // of a decimal
	size     int64     // of a fixed, in bytes
	fields   []field   // of a record
	symbols  []string  // of an enum
	branches []*Schema // of a union
	tags     []string  // of a union that names its branches: for each but null, a JSON name with the colon
	element  *Schema   // of an array or map
	memory   int       // in the result of Parse
}

type field struct {
	name   string
	key    string // name as JSON, with the colon
	schema *Schema
}

// Parse parses a schema. references are the texts of referenced schemas, each
// after those that it uses. If several texts define a name, the latest
// definition applies from there on. Parse checks only what decoding depends on:
// it ignores defaults, aliases and the spelling rules for names.
func Parse(text string, references ...string) (*Schema, error) {
	p := parser{named: map[string]*Schema{}}
	for i, reference := range references {
		if _, err := p.parseText(reference); err != nil {
			return nil, fmt.Errorf("referenced schema %d: %w", i+1, err)
		}
	}
	s, err := p.parseText(text)
	if err != nil {
		return nil, err
	}
	s.memory = p.memory
	return s, nil
}

// Memory estimates the bytes that s keeps alive.
func (s *Schema) Memory() int { return s.memory }

// Name returns the full name of a named type, and otherwise the name of the
// type, such as "string", "array" or "union".
func (s *Schema) Name() string {
	return cmp.Or(s.name, s.kind)
}

type parser struct {
	named   map[string]*Schema // by full name, from all texts so far
	defined map[string]bool    // full names from the current text
	memory  int                // the estimate for all texts so far
}

// charge adds n bytes to the estimate of memory.
func (p *parser) charge(n int) error {
	p.memory += n
	if p.memory > maxParsedBytes {
		return errMemory
	}
	return nil
}

// checkTokens leaves errors of syntax to the caller.
func checkTokens(text string) error {
	d := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for range maxTokens + 1 {
		if _, err := d.ReadToken(); err != nil {
			return nil
		}
	}
	return errTokens
}

func (p *parser) parseText(text string) (*Schema, error) {
	if err := checkTokens(text); err != nil {
		return nil, err
	}
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		return nil, fmt.Errorf("the schema is not valid JSON: %w", err)
	}
	p.defined = map[string]bool{}
	return p.parse(v, "", 0)
}

func (p *parser) parse(v any, namespace string, depth int) (*Schema, error) {
	if depth > maxDepth {
		return nil, errDepth
	}
	if err := p.charge(typeBytes); err != nil {
		return nil, err
	}
	switch v := v.(type) {
	case string:
		return p.resolve(v, namespace)
	case map[string]any:
		return p.parseObject(v, namespace, depth)
	case []any:
		s := &Schema{kind: "union"}
		for _, b := range v {
			branch, err := p.parse(b, namespace, depth)
			if err != nil {
				return nil, err
			}
			if branch.kind == "union" {
				return nil, errors.New("a union directly contains another union")
			}
			if err := p.charge(memberBytes + len(branch.name)); err != nil {
				return nil, err
			}
			s.branches = append(s.branches, branch)
		}
		s.tags = tags(s.branches)
		return s, nil
	}
	return nil, errors.New("a type is missing, or is not a name, an object or a union")
}

func (p *parser) resolve(name, namespace string) (*Schema, error) {
	if isPrimitive(name) {
		return &Schema{kind: name}, nil
	}
	// The specification has no way to refer to the null namespace from inside
	// another one. Java falls back to it, and schemas rely on that.
	for _, full := range []string{fullName(name, namespace), name} {
		if s := p.named[full]; s != nil {
			return s, nil
		}
	}
	return nil, fmt.Errorf("unknown type %.200q", fullName(name, namespace))
}

func (p *parser) parseObject(o map[string]any, namespace string, depth int) (s *Schema, err error) {
	kind, ok := o["type"].(string)
	if !ok {
		return p.parse(o["type"], namespace, depth+1)
	}
	s = &Schema{kind: kind}
	switch kind {
	case "array":
		s.element, err = p.parse(o["items"], namespace, depth+1)
	case "map":
		s.element, err = p.parse(o["values"], namespace, depth+1)
	case "record", "error", "enum", "fixed":
		err = p.define(s, o, namespace, depth)
	default:
		if !isPrimitive(kind) {
			return p.resolve(kind, namespace)
		}
	}
	if err == nil {
		err = s.setLogical(o)
	}
	if err != nil {
		return nil, err
	}
	if s.logical == "" {
		s.setConnectType(o)
	}
	return s, nil
}

// define registers a named type before it parses the body, which may refer to it.
func (p *parser) define(s *Schema, o map[string]any, namespace string, depth int) error {
	if explicit, ok := o["namespace"].(string); ok {
		namespace = explicit
	}
	name, _ := o["name"].(string)
	s.name = fullName(name, namespace)
	dot := strings.LastIndexByte(s.name, '.')
	switch short := s.name[dot+1:]; {
	case short == "" || isPrimitive(short):
		return fmt.Errorf("%s has a missing or reserved name %.200q", s.kind, name)
	case len(s.name) > maxNameBytes:
		return fmt.Errorf("the name of a type exceeds the limit of %d bytes", maxNameBytes)
	case p.defined[s.name]:
		return fmt.Errorf("type %q is defined twice", s.name)
	}
	p.named[s.name], p.defined[s.name] = s, true
	if err := p.charge(len(s.name)); err != nil {
		return err
	}

	switch s.kind {
	case "fixed":
		if s.size = natural(o["size"]); s.size < 0 {
			return fmt.Errorf("fixed %q has no valid size", s.name)
		}
	case "enum":
		symbols, ok := o["symbols"].([]any)
		for i := 0; ok && i < len(symbols); i++ {
			var symbol string
			symbol, ok = symbols[i].(string)
			if err := p.charge(memberBytes + len(symbol)); err != nil {
				return err
			}
			s.symbols = append(s.symbols, symbol)
		}
		if !ok {
			return fmt.Errorf("enum %q has no valid list of symbols", s.name)
		}
	default:
		s.kind = "record"
		return p.parseFields(s, o["fields"], s.name[:max(dot, 0)], depth)
	}
	return nil
}

func (p *parser) parseFields(s *Schema, v any, namespace string, depth int) error {
	fields, ok := v.([]any)
	if !ok {
		return fmt.Errorf("record %q has no list of fields", s.name)
	}
	seen := map[string]bool{}
	for _, f := range fields {
		o, _ := f.(map[string]any)
		name, _ := o["name"].(string)
		if name == "" || seen[name] {
			return fmt.Errorf("record %q has a missing or repeated field name %.200q", s.name, name)
		}
		seen[name] = true
		schema, err := p.parse(o["type"], namespace, depth+1)
		if err != nil {
			return inField(s, name, err)
		}
		key := string(recordjson.AppendString(nil, []byte(name))) + ":"
		if err := p.charge(memberBytes + len(name) + len(key)); err != nil {
			return err
		}
		s.fields = append(s.fields, field{name, key, schema})
	}
	return nil
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

func isPrimitive(name string) bool {
	switch name {
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string":
		return true
	}
	return false
}

// natural returns v if it is a whole JSON number from 0 to MaxInt32, else -1.
func natural(v any) int64 {
	if f, ok := v.(float64); ok && f >= 0 && f <= math.MaxInt32 && f == math.Trunc(f) {
		return int64(f)
	}
	return -1
}

// A fieldError is an error that already names its field.
type fieldError struct{ error }

func (e fieldError) Unwrap() error { return e.error }

// inField names only the innermost field, since a path can have maxDepth parts.
func inField(record *Schema, name string, err error) error {
	if _, ok := err.(fieldError); ok {
		return err
	}
	return fieldError{fmt.Errorf("field %.200q of %q: %w", name, record.name, err)}
}
