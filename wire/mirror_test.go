package wire

import (
	"bytes"
	"testing"
)

func mirrorMessages() []Message {
	spec := MirrorSpec{"dr", []string{"a:7400"}, []string{"orders*"}, []string{"*"}, 1 << 20, Zstd, 3, true, MirrorAccess{"u", "p", true, "a", "ca", "cert", "key", ""}, false}
	progress := []MirrorPartition{{"orders", PartitionID{4711, 3}, 1030, 40, 50, 1500, true, true, true, "why"}}
	return []Message{
		&AlterMirrorRequest{UUID{1}, MirrorUpdate, spec, 0},
		&AlterMirrorResponse{},
		&DescribeMirrorsRequest{"dr"},
		&DescribeMirrorsResponse{[]MirrorStatus{{spec, MirrorFailed, 9, UUID{2}, true, "why", progress, MirrorCut{}}}},
		&MirrorCutRequest{1, []byte("{}"), []byte("x")},
		&MirrorCutResponse{[]byte("{}"), []byte("x")},
		&MirrorFetchRequest{Codec: Snappy, MaxWaitMillis: 500, MaxBytes: 1 << 20, Partitions: []FetchPartition{{1030, 3, 40, 5, 4, 1 << 19}}},
		&MirrorFetchResponse{Final: []Offset{50}, Codec: Snappy, Length: 9, Body: []byte("body")},
		&MirrorHoldRequest{"dr@1", 1030, []Offset{40, 7}},
		&MirrorHoldResponse{},
		&CheckMirrorRequest{spec, []byte("{}")},
		&CheckMirrorResponse{[]byte("{}")},
	}
}

func TestMirrorPack(t *testing.T) {
	data := bytes.Repeat([]byte("records "), 10_000)
	for _, c := range []Codec{None, Gzip, Snappy, Zstd} {
		var m MirrorFetchResponse
		packed := m.Pack([]FetchResult{{Next: 7}, {Bytes: uint32(len(data)), Data: data}}, c)
		results, buf, err := m.Unpack()
		if err != nil || results[0].Next != 7 || !bytes.Equal(results[1].Data, data) || len(m.Body) < len(data) != (c != None) {
			t.Fatalf("%v: %d bytes, %v", c, len(m.Body), err)
		}
		buf.Release()
		for _, m.Length = range []uint32{0, m.Length - 1, m.Length + 1, 1 << 31} {
			if _, _, err := m.Unpack(); err == nil {
				t.Errorf("%v: accepted the length %d", c, m.Length)
			}
		}
		packed.Release()
	}
}
