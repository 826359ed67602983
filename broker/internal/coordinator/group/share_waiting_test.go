package group

import (
	"math"
	"testing"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func TestPageOfKeys(t *testing.T) {
	f := func(req manageapi.DetailsRequest, want int, first wire.Offset) {
		t.Helper()
		all := make([]waitingKey, 250)
		for i := range all {
			all[i].Topic, all[i].Offset = []string{"a", "b"}[i%2], wire.Offset(i)
		}
		if got := pageOfKeys(all, req); len(got) != want || want > 0 && got[0].Offset != first {
			t.Errorf("%+v: got %v, want %d keys from offset %d", req, got, want, first)
		}
	}

	f(manageapi.DetailsRequest{}, 100, 0)
	f(manageapi.DetailsRequest{Skip: 200}, 50, 200)
	f(manageapi.DetailsRequest{Skip: math.MaxUint32}, 0, 0)
	f(manageapi.DetailsRequest{Topics: []string{"b"}}, 100, 1) // the other topic takes no room
	f(manageapi.DetailsRequest{Topics: []string{"b"}, Skip: 100}, 25, 201)
}
