package repo

import (
	"bytes"
	"cmp"
	"path"
	"reflect"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func example() *Manifest {
	id := NewID("0123456789ab", 1, 1e12)
	t := &Topic{Name: "t", ID: wire.FirstUserTopic, Replication: 3, Settings: []wire.Setting{{Key: "flush", Value: "sync"}}, Growths: []wire.Growth{{Epochs: []wire.Epoch{2}}}}
	t.Partitions = []*Partition{{Position{ID: wire.PartitionID{Topic: t.ID}, Start: 5, End: 20}, t, []Chunk{
		{Backup: id, Base: 5, End: 9, Partial: true, Size: 100, CRC: 0xfe}, {Backup: id, Base: 9, End: 20, Size: 100}}}}
	return &Manifest{ID: id, Brokers: []wire.NodeID{1}, Items: []Item{{"users", "ann", []byte{1}}}, Topics: []*Topic{t}}
}

func TestMalformedManifests(t *testing.T) {
	for name, spoil := range map[string]func(*Manifest, *Partition){
		"path in an id":  func(_ *Manifest, p *Partition) { p.Chunks[0].Backup = strings.Repeat("../", 11) },
		"path in a name": func(_ *Manifest, p *Partition) { p.Topic.Name = "../t" },
		"another series": func(_ *Manifest, p *Partition) { p.Chunks[0].Backup = NewID("ba9876543210", 1, 1e12) },
		"huge chunk":     func(_ *Manifest, p *Partition) { p.Chunks[0].Size = 1 << 40 },
		"huge start":     func(_ *Manifest, p *Partition) { p.Start, p.End, p.Chunks = 1<<60, 1<<60, nil },
		"gap":            func(_ *Manifest, p *Partition) { p.Chunks[1].Base++ },
		"short":          func(_ *Manifest, p *Partition) { p.End++ },
		"repeated topic": func(m *Manifest, p *Partition) { m.Topics = append(m.Topics, p.Topic) },
	} {
		m := example()
		spoil(m, m.Partitions()[0])
		if _, err := decodeBody(m.Summary(), m.encodeBody(), true); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestEveryByteOfAManifestIsChecked(t *testing.T) {
	store, err := objstore.Open(objstore.Config{URL: "file:///b", FS: vfs.NewMemFS(1)})
	r, m := Repo{Store: store, Context: t.Context()}, example()
	key, data := manifestKey(m.ID, 1), make([]byte, headerBytes+len(m.encodeBody()))
	if err := cmp.Or(err, r.PutManifest(m, 1), r.get(key, 0, data)); err != nil {
		t.Fatal(err)
	}
	if got, err := r.Manifest(m.ID, 1); err != nil || !reflect.DeepEqual(got, m) {
		t.Fatalf("%+v, %v", got, err)
	}
	for i := range data {
		data[i] ^= 4
		if err := store.Put(t.Context(), key, bytes.NewReader(data)); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Manifest(m.ID, 1); err == nil || !strings.Contains(err.Error(), key) || i == 4 && !strings.Contains(err.Error(), "format version 5") {
			t.Fatalf("byte %d: %v", i, err)
		}
		data[i] ^= 4
	}
}

func FuzzManifest(f *testing.F) {
	f.Add(example().encodeBody())
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := decodeBody(example().Summary(), body, true)
		if err != nil {
			return
		}
		for _, p := range m.Partitions() {
			for _, c := range p.Chunks {
				key := c.Key(p.ID)
				if id, parsed, ok := parseChunk(key); !ok || id != p.ID || parsed != c || path.Clean(key) != key {
					t.Fatalf("%+v has the key %q", c, key)
				}
			}
		}
	})
}
