package protobuf

import (
	"encoding/json"
	"testing"
	"unicode/utf8"
)

var orderSeed = num(1, 1) + str(2, "a") + str(3, str(4, "\x01\x02")) + str(6, str(1, "k")) + str(7, str(2, num(8, 0))) +
	group(99, num(1, 1)) + str(13, str(1, "/shop.Order")+str(2, num(11, 1)))

func checkOutput(t *testing.T, m *Message, data []byte) {
	if out, err := m.AppendJSON(nil, data); err == nil && (!json.Valid(out) || !utf8.Valid(out)) {
		t.Fatalf("%s: invalid JSON %q", m.Name(), out)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(orderFile), []byte(str(2, "other")+topMessage("Lost", "")), []byte(orderSeed))
	f.Fuzz(func(t *testing.T, descriptor, reference, data []byte) {
		file, err := Parse(descriptor, reference)
		if err != nil {
			return
		}
		for _, indexes := range [][]int{{0}, {1}, {0, 0}, {0, 1}} {
			if m, err := file.Message(indexes); err == nil {
				checkOutput(t, m, data)
			}
		}
	})
}

func FuzzAppendJSON(f *testing.F) {
	messages := []*Message{firstMessage(f, orderFile)}
	for _, name := range []string{
		"google.protobuf.Any", "google.protobuf.Value", "google.protobuf.Timestamp", "google.protobuf.Duration",
		"google.protobuf.FieldMask", "google.type.Date", "google.type.TimeOfDay", "google.type.Decimal", "confluent.type.Decimal",
	} {
		messages = append(messages, builtin(f, name))
	}
	f.Add([]byte(orderSeed))
	f.Add([]byte(str(1, "-1.5e3") + num(3, 2)))
	f.Add([]byte(str(5, str(1, str(1, "k")+str(2, str(6, str(1, double(2, 1))))))))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range messages {
			checkOutput(t, m, data)
		}
	})
}

func FuzzCompile(f *testing.F) {
	f.Add(orderText, []byte(orderSeed))
	f.Add(`message A { optional group G = 1 {} extend A { A a = 2 [features = { a: IMPLICIT }]; } }`, []byte(group(1, "")))
	f.Fuzz(func(t *testing.T, text string, data []byte) {
		descriptor, err := Compile(text)
		if err != nil {
			return
		}
		if file, err := Parse(descriptor); err == nil && len(file.messages) > 0 {
			checkOutput(t, file.messages[0].symbol.message, data)
		}
	})
}
