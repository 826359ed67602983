package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/kafkagroup"
)

func TestGroupSettingsCommands(t *testing.T) {
	s := newShell(t)
	settings := func(want string) {
		t.Helper()
		var own []string
		for line := range strings.Lines(s.run("group settings 'a b'", "")) {
			if f := strings.Fields(line); f[2] == "group" {
				own = append(own, f[0]+"="+f[1])
			}
		}
		if got := strings.Join(own, " "); got != want {
			t.Fatalf("got the settings %q, want %q", got, want)
		}
	}
	s.prints("group alter 'a b' -c share.order=key --dry-run", "", "would alter group a b\n")
	settings("")
	s.prints("group alter 'a b' -c share.order=key --set share.backoff.ms=10,20", "", "altered group a b\n")
	settings("share.backoff.ms=10,20 share.order=key")
	s.outputHas("group alter 'a b' --unset share.order -c consumer.session.timeout.ms=9000 -o json", `"result": "altered"`)
	s.outputHas("group settings 'a b' -o json", `"name": "share.order"`, `"own": true`)

	s.fails("group alter 'a b'", "", exitUsage, "nothing to change")
	s.fails("group alter 'a b' -c share.order", "", exitUsage, "key=value")
	s.fails("group alter 'a b' -c share.order=key -c share.ordr=key", "", exitUsage, "there are consumer.")
	s.fails("group alter 'a b' -c share.order=time", "", exitUsage, "want none, key or strict")
	s.fails("group alter 'a b' -c share.order=key --unset share.order", "", exitUsage, "twice")
	s.fails("group alter 'a b' -c share.session.timeout.ms=1000", "", exitUsage, "must be less")
	settings("consumer.session.timeout.ms=9000 share.backoff.ms=10,20")

	s.run("topic create t", "")
	s.run("group seek 'a b' --topic t --to start --yes", "")
	s.outputHas("group describe 'a b' -o json", `"share.backoff.ms": "10,20"`)
	s.run("group delete 'a b' --yes", "")
	settings("consumer.session.timeout.ms=9000 share.backoff.ms=10,20")
}

// storedShare is the state of a share group at offset 1. That record backs off after its third
// delivery, 2 is finished, 3 and 4 are locked, 5 is rejected, and 6 and 7 are parked.
const storedShare = "teralog.share.1:AQcBgICAgICAgAIBAQAAAAAAAAABAAAAAAAAAAMAABng1AMBAQoAAAALAQcAAAAAAAAABQI"

func TestGroupCommandsOnAShareGroup(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", strings.Repeat("x\n", 10))
	c, err := client.New(client.Options{Servers: []string{os.Getenv("TERALOG_SERVERS")}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	offset := client.GroupOffset{Topic: "t", Offset: 1, Metadata: storedShare}
	if err := c.SetGroupOffsets(t.Context(), "g", offset); err != nil {
		t.Fatal(err)
	}
	s.wantLag("g", 7)
	s.outputHas("group ls", kafkagroup.ShareType)
	s.outputHas("group describe g", "LOCKED  BACKING-OFF  PARKED  DEAD-LETTERING\n", " 2       1            2       1\n")
	s.outputHas("group describe g -o json", `"parked_keys": 1`, `"most_delivered_offset": 1`)
	s.outputHas("group why g", "no members", "offset 1 of t/0 has been delivered 3 times", "due in 1m0s", "2 records of t/0 wait for earlier", "_dlq.g")

	if _, notes, code := s.try("group seek g --to 1 --yes", nil); code != 0 || !strings.Contains(notes, "delivery counts") {
		t.Fatalf("seek: exit %d, %q; want success and a warning", code, notes)
	}
	s.wantLag("g", 9)
	s.outputHas("group describe g -o json", `"locked": 0`, `"parked_keys": 0`, `"dead_lettering": 0`) // although the offset is the same
	s.run("group delete g --topic t --yes", "")
	s.wantLag("g", 0)
	s.run("group delete g --yes", "")
	s.prints("group ls -o json", "", "[]\n")
}
