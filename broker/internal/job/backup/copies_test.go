package backup

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func snapshotAt(metadata string, ends ...wire.Offset) checkpoint.Snapshot {
	return checkpoint.Snapshot{
		Copies:  map[wire.TopicID]checkpoint.CopyState{7: {Stable: ends, End: ends}},
		Offsets: map[string][]wire.GroupOffset{"g": {{ID: wire.PartitionID{Topic: 7}, Offset: 2, Epoch: wire.NoEpoch, Metadata: metadata}}},
	}
}

func TestApplyMirrorCuts(t *testing.T) {
	f := func(role string, s checkpoint.Snapshot, want string) {
		t.Helper()
		p := &repo.Partition{Position: repo.Position{Start: 3, Stable: 9, End: 9}}
		topic := &repo.Topic{Name: "t", ID: 7, Settings: []wire.Setting{{Key: coord.KeyMirrorRole, Value: role}}, Partitions: []*repo.Partition{p}}
		m := &repo.Manifest{Topics: []*repo.Topic{topic}}
		warnings := applyMirrorCuts(m, s)
		if got := fmt.Sprintf("end=%d groups=%d %v", p.End, len(m.Items), warnings); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("target", snapshotAt("", 9), "end=9 groups=1 []")
	f("target", snapshotAt("", 5), "end=5 groups=1 [the records after")
	f("target", snapshotAt("", 2), "end=3 groups=1 [the records after")         // retention has passed the cut
	f("target", snapshotAt("", 10), "end=9 groups=0 [these copies have no cut") // the standby has lost records
	f("target", checkpoint.Snapshot{}, "end=9 groups=0 [these copies have no cut")
	f("sealed", snapshotAt("", 5), "end=9 groups=0 []") // no longer a copy
}

func TestSnapshotTravelsInPages(t *testing.T) {
	want := snapshotAt(strings.Repeat("m", 2*snapshotPageBytes), 4, 5)
	want.Copies[8] = checkpoint.CopyState{Hidden: true, Delays: [][]byte{{1, 2}, {3}}}
	c := cutter{snapshot: encodeSnapshot(want)}
	var data []byte
	for range 3 {
		r, _ := c.page(len(data))
		data = append(data, r.Page...)
	}
	if got, err := decodeSnapshot(data); err != nil || !reflect.DeepEqual(got, want) || c.snapshot != nil {
		t.Fatalf("the snapshot differs, or is still held: %v", err)
	}
}

func TestFrozenCutOffsets(t *testing.T) {
	const value = "\x01" + "\x07\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00" + "\x02\x00\x00\x00\x00\x00\x00\x00" + "\x01m"
	m := &repo.Manifest{Items: []repo.Item{{Table: "backup.offsets", Key: "g", Value: []byte(value)}}}
	if got, err := cutOffsets(m); err != nil || !reflect.DeepEqual(got, snapshotAt("m").Offsets) {
		t.Fatalf("got %v, %v", got, err)
	}
	m.Items[0].Value = []byte(value[:10])
	if _, err := cutOffsets(m); !lasting(err) {
		t.Fatalf("a truncated item: %v", err)
	}
}
