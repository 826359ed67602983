package protocol

import (
	"encoding/binary"
	"reflect"
)

// tags reads the tagged fields that end the struct v.
func (d *decoder) tags(v reflect.Value, s *schema) {
	if !d.Flexible {
		return
	}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		tag := d.uvarint()
		content := d.take(d.uvarint())
		for i := range s.fields {
			if f := &s.fields[i]; f.tagged && f.tag == tag && f.in(d.Version) {
				rest := d.rest
				d.rest = content
				v.Field(i).SetZero() // the tag may be repeated
				if d.value(v.Field(i), f); d.err == nil {
					d.rest = rest
				}
			}
		}
	}
}

// skipTags passes the tagged fields of a struct that declares none.
func (d *decoder) skipTags() {
	if !d.Flexible {
		return
	}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		d.uvarint()
		d.take(d.uvarint())
	}
}

// tags writes the tagged fields that end the struct v. None may be Spliced.
func (e *Encoder) tags(v reflect.Value, s *schema) {
	countAt := len(e.Bytes) // one byte: no struct has 128 tagged fields
	if e.noTags(); !e.format.Flexible || !s.hasTagged {
		return
	}
	for i := range s.fields {
		f, field := &s.fields[i], v.Field(i)
		if !f.tagged || !f.in(e.format.Version) || f.isAbsent(field) {
			continue
		}
		content := Encoder{format: e.format}
		content.value(field, f, false)
		e.Bytes[countAt]++
		e.Bytes = binary.AppendUvarint(e.Bytes, uint64(f.tag))
		e.Bytes = binary.AppendUvarint(e.Bytes, uint64(len(content.Bytes)))
		e.Bytes = append(e.Bytes, content.Bytes...)
	}
}

// tagsIf is tags for the struct that m points to. It uses reflection only if a tagged field is set.
func (e *Encoder) tagsIf(set bool, m any) {
	if !set {
		e.noTags()
		return
	}
	v := reflect.ValueOf(m).Elem()
	e.tags(v, schemaOf(v.Type()))
}

func (s *schema) isAbsent(v reflect.Value) bool {
	if v.CanInt() {
		return v.Int() == s.absent
	}
	return v.IsZero()
}
