package backup

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// Release 0.7.0 has recorded no locations.
func TestLocationsOfOlderBackups(t *testing.T) {
	st := &state{Series: "0123456789ab", Parents: []string{"x"}, Schedule: &backupapi.Request{URL: "s3://b/scheduled"}, ScheduleEndedAt: 1}
	st.History = []backupapi.Job{
		{Action: backupapi.Create, State: backupapi.Done, URL: "s3://b/manual"},
		{Action: backupapi.Create, State: backupapi.Done, URL: "s3://b/manual/"},
		{Action: backupapi.Create, State: backupapi.Failed, URL: "s3://b/typo"},
		{Action: backupapi.Create, State: backupapi.Done, URL: "s3://b/dry", DryRun: true},
		{Action: backupapi.Verify, State: backupapi.Done, URL: "s3://b/foreign"},
	}
	if all := locations(new(coord.Image), st); len(all) != 2 || all[0].URL != "s3://b/manual" || all[1].URL != "s3://b/scheduled" {
		t.Fatalf("got %+v", all)
	}
}

func TestSourcesOfDeletedTopicsAreBounded(t *testing.T) {
	h := nodetest.New(t)
	record := func(from wire.TopicID, n int) {
		var ops []coord.Op
		for i := range wire.TopicID(n) {
			ops = append(ops, coord.Op{Table: sourcesTable, Key: sourceKey(from + i), Value: []byte("[]")})
		}
		h.Must(h.Submit(coord.Put{Ops: ops}))
	}
	record(h.Create("t").ID().Topic, 1)
	record(900_000, 1)
	record(100_000, maxDeletedSources)
	if ops := pruneSources(h.Node.Image()); len(ops) != 1 || ops[0].Key != sourceKey(900_000) {
		t.Fatalf("got %v, want only the oldest item of a deleted topic", ops)
	}
}
