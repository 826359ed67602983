package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func init() { commands["erasure"], commands["acl"] = Erasure, ACL }

const (
	personsOrders = `o-1:{"customer":"c-1042","item":"kettle"}` + "\n" + `o-2:{"customer":"c-10421"}` + "\n" + `o-3:{"customer":"c-1042"}` + "\n"
	byPerson      = " --filter value.customer=c-1042"
)

func TestErasureIsHardToMisuse(t *testing.T) {
	s := newShell(t)
	s.run("topic create orders -p 1", "")
	s.run("produce orders -K:", personsOrders)
	for flags, cause := range map[string]string{
		"orders":                                     "a condition on the key",
		"orders --filter value~c-1042":               "only FIELD=TEXT",
		"orders --filter value.customer=":            "cannot be empty",
		"orders --filter 'value.customer=c-1042\r'":  "a line break",
		"orders --filter 'key= o-1'":                 "a space",
		"orders --filter partition=0":                "a condition on the key",
		"orders --count 3" + byPerson:                "2 records match",
		"orders --reference 'for c-1042'" + byPerson: "--reference contains",
		"@audit" + byPerson:                          "audit trail",
		"odrers" + byPerson:                          "no topic",
	} {
		if _, notes, code := s.try("erasure create --yes "+flags, nil); code == 0 || !strings.Contains(notes, cause) {
			t.Errorf("%s: status %d: %s", flags, code, notes)
		}
	}
	s.fails("erasure create orders"+byPerson, "", exitUsage, "--yes")
	s.outputHas("erasure create orders --dry-run"+byPerson, "orders  2", "orders/0@0", "kettle")
	s.run("produce orders", strings.Repeat(`{"customer":"many"}`+"\n", maxUncountedErasure+1))
	s.fails("erasure create orders --yes --filter value.customer=many", "", exitUsage, "add --count 10001")
	s.prints("erasure ls -o json", "", "[]\n")
	s.fails("erasure describe 20260101-000000-abcdef", "", exitNotFound, "no erasure")
}

func TestErasureExportsCopiesToo(t *testing.T) {
	s := newShell(t)
	s.run("topic create orders -p 1", "")
	s.run("produce orders -K:", personsOrders)
	s.fails("consume orders -g g -n 1 --exec false", "", exitPartly, "dead letters")
	s.run("produce orders -k o-4 --delay 1h", `{"customer":"c-1042"}`)
	places := regexp.MustCompile(`"in":"[^@,]*(@\d+)?`).FindAllString(s.run("erasure export orders"+byPerson, ""), -1)
	if got := strings.ReplaceAll(strings.Join(places, " "), `"in":"`, ""); got != "orders/0 orders/0@0 orders/0@2 _dlq.g/0@0" {
		t.Errorf("exported %s", got)
	}
	s.prints("erasure export orders -o csv --columns key,offset,value.item"+byPerson, "", "key,offset,value.item\no-4,-1,\no-1,0,kettle\no-3,2,\no-1,0,kettle\n")
}

func TestErasureWithLogins(t *testing.T) {
	testenv.Medium(t)
	s := newSecuredShell(t)
	s.run("topic create orders -p 1", "")
	s.run("produce orders -K:", personsOrders+"o-4:{broken\n")
	s.fails("consume orders -g g -n 1 --exec false", "", exitPartly, "dead letters")
	for _, user := range []string{"clerk", "stranger"} {
		s.run("user create "+user+" --password-file monitor.password", "")
	}
	s.run("acl allow --principal clerk --topic orders --group g --op read", "")
	const create = "erasure create orders --wait --yes --reference 'T-7\r' --auth-user clerk" + byPerson
	wantOutcome(s, create, exitAuth, "delete")
	s.run("acl allow --principal clerk --topic orders --op delete", "")
	wantOutcome(s, create, exitPartly, "clerk", "T-7", "2 records; confirmed by nodes [1]", "1 dead letters discarded", "unreadable records")

	s.prints("consume orders -e -f '%k@%o '", "", "o-2@1 o-4@3 ")
	wantOutcome(s, "dlq peek g", 0, "!kettle")
	wantOutcome(s, "erasure ls", 0, "remains", "T-7")
	wantOutcome(s, "erasure ls --auth-user stranger", 0, "!T-7")
	wantOutcome(s, "audit ls -o jsonl", 0, "erasure.create", "T-7", "!c-1042")
}
