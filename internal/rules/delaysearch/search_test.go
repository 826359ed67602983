package delaysearch

import (
	"errors"
	"reflect"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestShard(t *testing.T) {
	type response = wire.ListDelaysResponse
	due := func(times ...int64) (all []wire.DelayMatch) {
		for _, at := range times {
			all = append(all, wire.DelayMatch{ID: wire.DelayID{Due: at}})
		}
		return all
	}
	f := func(want []wire.DelayMatch, wantErr error, responses ...response) {
		t.Helper()
		got, err := Shard(wire.ListDelaysRequest{}, 3, func(req, resp wire.Message) error {
			*resp.(*response) = responses[req.(*wire.ListDelaysRequest).From]
			return nil
		})
		if !reflect.DeepEqual(got, want) || !errors.Is(err, wantErr) {
			t.Errorf("got %v, %v; want %v, %v", got, err, want, wantErr)
		}
	}

	f(nil, nil, response{})
	f(due(1, 5, 7), nil, response{Matches: due(9, 5, 7), Next: 1, End: 2}, response{Next: 2, End: 3}, response{Matches: due(5, 1), Next: 3, End: 3})
	f(nil, wire.ErrCorrupt, response{Unreadable: 1})
}
