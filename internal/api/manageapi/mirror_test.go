package manageapi

import (
	"encoding/json"
	"testing"
)

// Clusters of different versions exchange entries, and an unknown key would drop a revocation.
func TestEntriesKeepTheirKeys(t *testing.T) {
	const want = `{"version":7,"logins":{"required":true,"passwords":true,"certificate_field":"cn"},"entries":[` +
		`{"table":"users","key":"/w==","value":"AA==","following":true,"inherited":true,"deleted":true}],"more":true}`
	var e Entries
	if err := json.Unmarshal([]byte(want), &e); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(e); string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
