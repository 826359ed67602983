package dataplane_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

func search(h *nodetest.Host, d *dataplane.Plane, who *admission.Caller, p *repl.Partition, key string, maxBytes uint32) (*dataplane.Fetch, error) {
	f := &dataplane.Fetch{Caller: who, Filter: &wire.Filter{Key: []byte(key)}, MaxBytes: 1 << 20,
		Positions: []wire.FetchPartition{{Topic: p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: maxBytes}}}
	return f, h.Wait(func(done func(error)) {
		f.Done = done
		d.Fetch(f)
	})
}

func TestSearchSendsMatchesAndItsPosition(t *testing.T) {
	h := nodetest.New(t)
	d, p := h.NewPlane(admission.Config{}), h.Create("t")
	h.Append(p, "a=1", "b=2", "a=3", "c=4", "b=5")
	for _, c := range []struct {
		name, key string
		maxBytes  uint32
		want      string // each batch's end and count
	}{
		{"no match", "x", 1000, "5:0"},
		{"match at the end", "b", 1000, "2:1 5:1"},
		{"matches before the end", "a", 1000, "1:1 3:1 5:0"},
		{"full response", "b", 1, "2:1"},
		{"no space at all", "b", 0, "2:1"},
	} {
		f, err := search(h, d, nil, p, c.key, c.maxBytes)
		h.Must(err)
		file := f.TakeFiles()[0]
		data := make([]byte, file.Len)
		file.R.ReadAt(data, 0)
		file.Done()
		f.Release()
		var got []string
		for b, err := range wire.Batches(data) {
			h.Must(err)
			h.Must(b.Verify())
			got = append(got, fmt.Sprint(b.NextOffset(), ":", b.Count()))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

func TestSearchOfAClientThatNeverReads(t *testing.T) {
	h := nodetest.New(t)
	d, p, who := h.NewPlane(admission.Config{}), h.Create("t"), new(admission.Caller)
	h.Append(p, "a="+strings.Repeat("v", 900_000))
	var unread []*dataplane.Fetch
	f, err := search(h, d, who, p, "a", 1)
	for ; err == nil; f, err = search(h, d, who, p, "a", 1) {
		unread = append(unread, f)
	}
	h.Want(wire.CodeBusy, err)
	f, err = search(h, d, new(admission.Caller), p, "a", 1)
	h.Must(err)
	for _, f := range append(unread, f) {
		f.Release()
	}
	if used := d.Responses.Used(); used != 0 {
		t.Fatalf("%d bytes of responses stay in use", used)
	}
}
