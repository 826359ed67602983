package groupchange

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func TestConsequences(t *testing.T) {
	blocked := manageapi.Details{
		Shares:  []manageapi.SharePartition{{WaitingKeys: 1, Waiting: 2}, {WaitingKeys: 1, Waiting: 1, Parked: 1}},
		Waiting: []manageapi.WaitingKey{{Topic: "t", Offset: -1}, {Topic: "t", Partition: 1, Offset: 7}},
	}
	f := func(change string, d manageapi.Details, err error, want ...string) {
		t.Helper()
		set, unset := []wire.Setting{}, []string{change}
		if key, value, ok := strings.Cut(change, "="); ok {
			set, unset = []wire.Setting{{Key: key, Value: value}}, nil
		}
		got := Change{Set: set, Unset: unset, Details: func() (manageapi.Details, error) { return d, err }}.Consequences()
		ok := len(got) == len(want)
		for i := 0; ok && i < len(got); i++ {
			ok = got[i].Grave && strings.Contains(got[i].Text, want[i])
		}
		if !ok {
			t.Errorf("%s: got %v, want %q", change, got, want)
		}
	}

	const keys = "2 keys with 3 waiting records, now blocked by dead letters (t/1@7)."
	f("share.order=key", blocked, nil, keys)
	f("share.order=NONE", blocked, nil, keys, "1 record, now waiting")
	f("share.order", blocked, nil, keys, "1 record, now waiting")
	f("share.order=Strict", blocked, nil)
	f("share.backoff.ms=1s", blocked, nil)
	f("share.order=key", manageapi.Details{}, nil)
	f("share.order=key", manageapi.Details{}, wire.CodeUnknownGroup)
	f("share.order=key", manageapi.Details{}, wire.CodeDenied, "could not be counted")
}
