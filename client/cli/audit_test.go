package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestAuditVerify(t *testing.T) {
	var line, hash [5]string
	for i := 1; i < len(line); i++ {
		r := wire.AuditRecord{Seq: int64(i), Principal: "alice", Prev: hash[i-1]}
		sealed, _ := r.Seal()
		line[i], hash[i] = string(sealed)+"\n", r.Hash
	}
	f := func(trail, flags, want string) {
		t.Helper()
		var out strings.Builder
		err := Audit(t.Context(), strings.Fields("verify --file - "+flags), strings.NewReader(trail), &out, io.Discard)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(line[1]+line[2]+line[3], "--head "+hash[2], "ok: 3 records")
	f(line[1]+line[2], "--head "+hash[3], "truncated")
	f(line[1]+strings.Replace(line[2], "alice", "bob", 1), "", "edited")
	f(line[2]+line[1], "", "out of order")
	f(line[1]+line[3]+line[4], "", "missing")
	f(line[1]+line[3]+line[4], "--start 3", "ok: 2 records")
	f(line[3]+line[1]+line[4], "--start 3", "out of order")
	f(line[3]+line[4], "--start 3 --head "+hash[2], "ok: 2 records")
	f(line[3]+line[4], "--start 3 --head "+hash[1], "truncated")
	f(line[1], "--start 3", "no audit records")
}
