package avro

import (
	"encoding/binary"
	"strings"

	"github.com/teralog/teralog/internal/schema/recordjson"
)

// A shape is the JSON type that the values of a schema have.
type shape uint8

const (
	shapeNull shape = iota
	shapeBoolean
	shapeNumber
	shapeString
	shapeArray
	shapeObject
)

func (s *Schema) shape() shape {
	switch {
	case s.logical == "duration":
		return shapeObject
	case s.logical != "":
		return shapeString
	}
	switch s.kind {
	case "null":
		return shapeNull
	case "boolean":
		return shapeBoolean
	case "int", "long", "float", "double":
		return shapeNumber
	case "array":
		return shapeArray
	case "record", "map":
		return shapeObject
	}
	return shapeString
}

// tags returns nil if a value's shape tells its branch. Otherwise every branch but null gets a tag,
// since a tagged value would look like an untagged record or map. A tag has no namespace unless it
// needs one, because a filter's path is split at dots.
func tags(branches []*Schema) []string {
	shortName := func(s *Schema) string { return s.Name()[strings.LastIndexByte(s.Name(), '.')+1:] }
	var seen [shapeObject + 1]bool
	alike := false
	for _, branch := range branches {
		alike = alike || seen[branch.shape()]
		seen[branch.shape()] = true
	}
	if !alike {
		return nil
	}
	uses := map[string]int{}
	for _, branch := range branches {
		uses[shortName(branch)]++
	}
	all := make([]string, len(branches))
	for i, branch := range branches {
		name := shortName(branch)
		if uses[name] > 1 {
			name = branch.Name()
		}
		if branch.kind != "null" {
			all[i] = string(recordjson.AppendString(nil, []byte(name))) + ":"
		}
	}
	return all
}

func (d *decoder) union(s *Schema, depth int) {
	i, ok := d.index(s, len(s.branches))
	if !ok {
		return
	}
	if s.tags == nil || s.tags[i] == "" {
		d.value(s.branches[i], depth)
		return
	}
	d.write("{")
	d.write(s.tags[i])
	d.value(s.branches[i], depth)
	d.write("}")
}

// NameOf returns the Name of the type that data has: for a union, that of the branch.
func (s *Schema) NameOf(data []byte) string {
	if i, n := binary.Varint(data); n > 0 && i >= 0 && i < int64(len(s.branches)) {
		return s.branches[i].Name()
	}
	return s.Name()
}
