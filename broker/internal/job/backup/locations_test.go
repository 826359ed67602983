package backup

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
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
