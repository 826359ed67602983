package auth

import (
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// subjectKeywords are the attribute types that RFC 2253 names.
var subjectKeywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O",
	"2.5.4.11": "OU", "0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

// stringTags are the types that Java prints as text. The zero bytes of a BMPString stay,
// which makes the name invalid.
var stringTags = []byte{
	asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagT61String, asn1.TagIA5String, asn1.TagGeneralString,
	asn1.TagBMPString,
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// An attributeSET is a relative distinguished name. Package asn1 goes by the suffix.
type attributeSET []attribute

// subjectName spells a DER-encoded name as Java's X500Principal.getName, and so Kafka, does.
// It returns "" if that is malformed. pkix.Name differs in order, keywords and escapes.
func subjectName(der []byte) string {
	var sets []attributeSET
	if rest, err := asn1.Unmarshal(der, &sets); err != nil || len(rest) > 0 {
		return ""
	}
	var parts []string
	for _, set := range slices.Backward(sets) {
		var values []string
		for _, a := range set {
			values = append(values, a.String())
		}
		parts = append(parts, strings.Join(values, "+"))
	}
	return strings.Join(parts, ",")
}

func (a attribute) String() string {
	keyword, known := subjectKeywords[a.Type.String()]
	if !known {
		keyword = a.Type.String()
	}
	if !known || !slices.Contains(stringTags, a.Value.FullBytes[0]) {
		return fmt.Sprintf("%s=#%x", keyword, a.Value.FullBytes)
	}
	value, text := string(a.Value.Bytes), []byte(keyword+"=")
	start, end := len(value)-len(strings.TrimLeft(value, " ")), len(strings.TrimRight(value, " "))
	for i, c := range a.Value.Bytes {
		if i < start || i >= end || strings.IndexByte(`,=+<>#;"\`, c) >= 0 {
			text = append(text, '\\')
		}
		text = append(text, c)
	}
	return string(text)
}
