package peer

import (
	"reflect"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestReplicaFetchCreditsNeedVersion1(t *testing.T) {
	for _, pair := range [][2]wire.Message{
		{&ReplicaFetchRequest{Session: 1}, &ReplicaFetchRequest{Session: 1, Keep: 3, Ahead: 4}},
		{&ReplicaFetchRequest{Positions: []ReplicaPosition{{}}}, &ReplicaFetchRequest{Positions: []ReplicaPosition{{Readers: true}}}},
		{&ReplicaFetchResponse{}, &ReplicaFetchResponse{Credits: true, HeldMicros: 7}},
	} {
		got := reflect.New(reflect.TypeOf(pair[0]).Elem()).Interface().(wire.Message) // reused, as in a pool
		for _, v := range []wire.Version{1, 0} {
			r := wire.NewReader(pair[1].AppendTo(nil, v))
			if got.Decode(r, v); r.Err() != nil || !reflect.DeepEqual(got, pair[v]) {
				t.Errorf("version %d: got %+v, %v", v, got, r.Err())
			}
		}
	}
}

func TestDeferredFlushNeedsVersion2(t *testing.T) {
	var got ReplicaFetchResponse // reused, as in a pool
	f := func(v wire.Version, sent, want wire.Offset) {
		t.Helper()
		m := ReplicaFetchResponse{Results: []ReplicaResult{{}, {Bytes: 1, Data: []byte("x"), DeferFrom: sent}}}
		r := wire.NewReader(m.AppendTo(nil, v))
		got.Decode(r, v)
		if err := r.Finish(); err != nil || got.Results[1].DeferFrom != want || string(got.Results[1].Data) != "x" {
			t.Errorf("version %d: got %+v, %v", v, got, err)
		}
	}
	f(2, 7, 7)
	f(2, 0, 0)
	f(2, 7, 7)
	f(1, 7, 0)
}

func TestMaxKeepNeedsVersion3(t *testing.T) {
	var got ReplicaFetchResponse // reused, as by a fetcher
	for _, c := range []struct {
		v    wire.Version
		want uint8
	}{{3, 127}, {2, 0}} {
		r := wire.NewReader((&ReplicaFetchResponse{Credits: true, MaxKeep: 127}).AppendTo(nil, c.v))
		got.Decode(r, c.v)
		if err := r.Finish(); err != nil || got.MaxKeep != c.want {
			t.Errorf("version %d: got %+v, %v", c.v, got, err)
		}
	}
}

func TestWatermarksAndFetchersNeedVersion4(t *testing.T) {
	var req ReplicaFetchRequest // both reused, as in their pools
	var resp ReplicaFetchResponse
	sent := ReplicaFetchResponse{Watermarks: []ReplicaWatermark{{wire.PartitionID{Topic: 1, Partition: 2}, 3, 4}}}
	for _, v := range []wire.Version{4, 3} {
		req.Decode(wire.NewReader((&ReplicaFetchRequest{Watermarks: true, Fetcher: 300}).AppendTo(nil, v)), v)
		r := wire.NewReader(sent.AppendTo(nil, v))
		resp.Decode(r, v)
		if err := r.Finish(); err != nil || req.Watermarks != (v == 4) || reflect.DeepEqual(resp.Watermarks, sent.Watermarks) != (v == 4) {
			t.Errorf("version %d: got %+v and %+v, %v", v, req, resp, err)
		}
		if (req.Fetcher == 300) != (v == 4) || resp.Fetchers != (v == 4) {
			t.Errorf("version %d: got %+v and %+v", v, req, resp)
		}
	}
}
