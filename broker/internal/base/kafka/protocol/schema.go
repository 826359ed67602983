package protocol

import (
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// A schema holds the parsed tags of a field and of the fields inside it.
type schema struct {
	minVersion, maxVersion int16 // inclusive
	absent                 int64
	nullable               bool
	optional               bool // a nullable struct, which a byte precedes
	tagged                 bool
	tag                    int
	hasTagged              bool     // among fields
	fields                 []schema // of a struct, or of the elements of a slice of structs
}

var schemas sync.Map // reflect.Type to *schema

func schemaOf(t reflect.Type) *schema {
	s, ok := schemas.Load(t)
	if !ok {
		s, _ = schemas.LoadOrStore(t, new(parseSchema(t, "")))
	}
	return s.(*schema)
}

func parseSchema(t reflect.Type, tag reflect.StructTag) schema {
	s := schema{maxVersion: math.MaxInt16, nullable: tag.Get("null") != ""}
	if from, to, ok := strings.Cut(tag.Get("v"), "-"); ok {
		s.minVersion, s.maxVersion = int16(tagNumber(from)), int16(tagNumber(to))
	} else if from != "" {
		s.minVersion = int16(tagNumber(strings.TrimSuffix(from, "+")))
	}
	if absent := tag.Get("absent"); absent != "" {
		s.absent = tagNumber(absent)
	}
	if number := tag.Get("tag"); number != "" {
		s.tagged, s.tag = true, int(tagNumber(number))
	}
	s.optional = s.nullable && t.Kind() == reflect.Struct
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			field := parseSchema(f.Type, f.Tag)
			s.fields, s.hasTagged = append(s.fields, field), s.hasTagged || field.tagged
		}
	}
	return s
}

func tagNumber(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		panic("BUG: message tag: " + err.Error())
	}
	return n
}

func (s *schema) in(version int16) bool { return s.minVersion <= version && version <= s.maxVersion }

// A Format selects the layout of a message.
type Format struct {
	Version  int16
	Flexible bool // lengths are varints, and structs end with tagged fields
}

// Sizes in bytes of length prefixes in formats that are not flexible.
const (
	stringPrefix = 2
	arrayPrefix  = 4
)
