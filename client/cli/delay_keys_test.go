package cli

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestDelaysByKey(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t -p 2", "")
	s.prints("delay cancel --topic t --key a", "", "cancelled 0 records\n")
	s.prints("delay ls t --key a -o json", "", "[]\n")
	late := strings.Fields(s.run("produce t --delay 2h -k a -p 0", "x\n"))[0]
	early := strings.Fields(s.run("produce t --delay 1h -k a -p 1", "x\n"))[0]
	s.run("produce t --delay 1h -K:", "b:x\n:empty key\n")
	s.run("produce t --delay 1h", "no key\n")
	if out := s.run("delay ls t --key a -n 1", ""); !strings.Contains(out, early) || strings.Contains(out, late) {
		t.Errorf("got %s, want only %s", out, early)
	}
	for _, flags := range []string{"", "--topic t", "--key a", late + " --key a", late + " --topic t", "t --key a"} {
		s.fails("delay cancel "+flags, "", exitUsage, "--topic and --key")
	}
	for _, flags := range []string{"--key a", "t --key a --summary", "t --key a --key b"} {
		s.fails("delay ls "+flags, "", exitUsage, "--key")
	}
	s.fails("delay cancel --topic none --key a", "", exitNotFound, "none")
	s.prints("delay cancel --topic t --key=", "", "cancelled 1 record\n")
	out := strings.Join(strings.Fields(s.run("delay cancel --topic t --key a -k b -o json", "")), "")
	if want := `{"cancelled":true,"keys":["a","b"],"records":3,"topic":"t"}`; out != want {
		t.Errorf("got %s, want %s", out, want)
	}

	s.run("topic create later -p 1 -c delay.target=t", "")
	s.fails("delay ls later --key a", "", exitUsage, "its target, t,")
	s.fails("delay cancel --topic later --key a", "", exitUsage, "its target, t,")
	s.run("produce later -H delay=1h -k a", "x\n")
	s.run("produce later -k a --tombstone", "\n")
	s.run("produce later -H delay=0s", "taken\n")
	s.prints("consume t -n 1 -o raw", "", "taken\n")
	s.prints("delay ls t --key a -o json", "", "[]\n")
}
