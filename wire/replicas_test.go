package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func TestVersionOneExtendsVersionZero(t *testing.T) {
	sets := []ReplicaSet{{Replicas: []NodeID{1, 2, 3}, ISR: []NodeID{1, 3}}}
	for _, m := range []Message{
		&MetadataResponse{Index: 41, Topics: []TopicMeta{{Name: "a", Partitions: make([]PartitionMeta, 1), Replicas: sets}, {Name: "b"}}},
		&DescribeTopicsResponse{Topics: []TopicDescription{{Name: "a", Partitions: make([]PartitionDescription, 1), Replicas: sets}, {Name: "b"}}},
	} {
		body, back := m.AppendTo(nil, 1), blank(m)
		if err := DecodeBody(new(Reader), back, 1, body); err != nil || !reflect.DeepEqual(back, m) {
			t.Errorf("decoded %+v (%v), want %+v", back, err, m)
		}
		if !bytes.HasPrefix(body, m.AppendTo(nil, 0)) {
			t.Errorf("%s: version 1 does not start with version 0", nameOf(m))
		}
		for n := range body {
			if DecodeBody(new(Reader), blank(m), 1, body[:n]) == nil {
				t.Errorf("%s: accepted the first %d of %d bytes", nameOf(m), n, len(body))
			}
		}
	}
}
