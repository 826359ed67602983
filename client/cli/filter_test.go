package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

const customers = `{"key":"o-1","value":{"customer":"c-1"},"headers":{"tenant":"7"}}
	{"key":"o-2","value":{"customer":"c-2"}}
	{"key":"o-3","value":"{broken","headers":{"tenant":"8"}}
	{"key":"o-4","value":{"customer":"c-1"},"headers":{"tenant":"7"}}`

func TestConsumeFilters(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1 -c index.keys=on", "")
	s.run("produce t --input jsonl", customers)
	const consume = "consume t -e -f '%k ' --filter value.customer=c-1"
	s.prints(consume+" --filter header.tenant=7", "", "o-1 o-4 ")
	s.prints(consume+" --filter key=o-4", "", "o-4 ")
	s.prints(consume+" -n 1", "", "o-1 ")
	if out := s.fails(consume, "", exitPartly, "t/0@2: the JSON is invalid"); out != "o-1 o-4 " {
		t.Errorf("got %q", out)
	}
	s.fails(consume+" --filter value.total>5", "", exitUsage, "FIELD=TEXT")

	// A group commits no record that it could not judge, and a handler keeps it as a dead letter.
	for _, want := range []string{"o-1 ", ""} {
		if out := s.fails(consume+" -g g", "", 1, "stops at t/0@2"); out != want {
			t.Errorf("the group has printed %q, want %q", out, want)
		}
	}
	if out := s.fails("consume t -e -g h --filter value.customer=c-2 --exec cat", "", exitPartly, "dead letters: 1"); out != `{"customer":"c-2"}` {
		t.Errorf("the handler has printed %q", out)
	}
	s.prints("dlq peek h -o csv --columns key,offset,reason", "", "key,offset,reason\no-3,2,the filter cannot be evaluated: the JSON is invalid\n")
}

func TestDeadLettersCanBeFilteredAndProducedAgain(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1", "")
	s.run("topic create copy -p 1", "")
	s.run("produce t --input jsonl", customers)
	s.try("consume t -e -g g --exec false", strings.NewReader(""))
	s.run("produce copy --input jsonl", s.run("dlq peek g -o jsonl", ""))
	s.prints("consume copy -e -f '%T %k %h %v;'", "", s.run("consume t -e -f '%T %k %h %v;'", ""))

	if out := s.fails("dlq discard g --filter value.customer=c-1 --yes", "", exitPartly, "a record could not be read: t/0@2"); out != "2 discarded, 2 left\n" {
		t.Errorf("got %q", out)
	}
	s.prints("dlq peek g -o csv --columns key", "", "key\no-2\no-3\n")
}

func TestFilterFailsWithItsRegistry(t *testing.T) {
	s := newRegistryShell(t)
	s.try("consume t -e -g g --exec false", strings.NewReader(""))
	s.prints("consume t -e -f %o --filter key=o-1 --filter value.state=new"+s.flag, "", "0")
	s.fails("consume t -e --filter value.state=new", "", exitPartly, "no schema registry is set")

	s.registry.Instead(http.NotFound)
	for _, command := range []string{"consume t -e", "consume t -e -g h", "consume t -e -g i --exec cat", "dlq peek g", "dlq discard g --yes", "dlq redrive g --dry-run"} {
		s.fails(command+" --filter value.state=new"+s.flag, "", exitUnreachable, "the schema registry failed")
	}
	s.registry.Instead(nil)
	s.prints("dlq discard g --dry-run", "", "dry run: 4 would be discarded, 0 left\n")
	s.prints("dlq peek i", "", "")
	s.prints("consume t -n 1 -g h -f %o", "", "0")
	s.prints("consume t -n 1 -g i -f %o", "", "0")
}

func TestDelaysByFilter(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t -p 3", "")
	s.prints("delay ls t --filter a -o json", "", "[]\n")
	var records strings.Builder
	for i := range 1500 { // the member lies beyond what a look-up returns, and the matches fill several responses
		fmt.Fprintf(&records, `{"key":"o-%d","value":{"pad":%q,"customer":"c-%d"},"headers":{"n":"%[3]d"}}`+"\n", i, strings.Repeat("x", 3000), i%3)
	}
	s.run("produce t --input jsonl --delay 1h -q", records.String())
	count := func(flags string, want int) {
		t.Helper()
		if got := strings.Count(s.run("delay ls t -o json -n 2000 "+flags, ""), `"id"`); got != want {
			t.Errorf("%s lists %d records, want %d", flags, got, want)
		}
	}
	count("--filter value.customer=c-1", 500)
	count("--filter header.n=1 --filter key~o-149", 3)
	count("--filter value.customer=c-1 --key o-1", 1)
	count("--filter value.customer=c-1 -n 7", 7)

	const cancel = "delay cancel --topic t --filter value.customer=c-1"
	s.fails(cancel, "", exitUsage, "cancel 500 delayed records of t")
	s.prints(cancel+" --dry-run", "", "dry run: 500 would be cancelled\n")
	s.prints(cancel+" --yes", "", "cancelled 500 of 500 records\n")
	count("", 1000)
	count("--filter value.customer=c-1", 0)

	s.run("produce t --delay 1h", "{broken\n")
	s.fails("delay ls t --filter value.customer=c-1", "", exitPartly, "the JSON is invalid")
	for _, wrong := range []string{"delay ls --filter a", "delay cancel --filter a", cancel + " --key a", "delay cancel --topic t --key a --dry-run"} {
		s.fails(wrong, "", exitUsage, "")
	}
}

func TestDelaysWithAvroKeys(t *testing.T) {
	testenv.Medium(t)
	s := newRegistryShell(t)
	s.run("produce t --input jsonl --delay 1h", s.run("consume t -e -o jsonl", ""))
	if got := strings.Count(s.run("delay ls t -o json --key o-1"+s.flag, ""), `"id"`); got != 3 {
		t.Errorf("%d records, want 3", got)
	}
	s.prints("delay cancel --topic t --filter key=o-1 --filter value.state=new --yes"+s.flag, "", "cancelled 1 of 1 records\n")
	s.prints("delay cancel --topic t --key o-1"+s.flag, "", "cancelled 2 records\n")
}

func TestCommandGetsHeaders(t *testing.T) {
	t.Setenv("TERALOG_RECORD_HEADER_OUTER", "stale")
	s := newShell(t)
	s.run("topic create t -p 1", "")
	s.run("produce t --input jsonl", `{"value":"v","headers":[["trace-id","a b"],["n","1"],["n","$(2)"],["zero","\u0000"]]}`)
	s.prints("consume t -e -g g --exec 'env | grep _RECORD_HEADER | LC_ALL=C sort'", "",
		`TERALOG_RECORD_HEADERS=[["trace-id","a b"],["n","1"],["n","$(2)"],["zero","\u0000"]]`+"\nTERALOG_RECORD_HEADER_N=$(2)\nTERALOG_RECORD_HEADER_TRACE_ID=a b\n")
}

func TestDecodedLinesAreProducedOnlyIfTheyCanBeTurnedBack(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1", "")
	for _, line := range []string{
		`{"key":"k","payload":{"a":1},"value_schema_id":3}`, // kcat -s value=avro -J
		`{"key":"k","key_schema_id":1,"payload":"v"}`,
		`{"key":{"a":1},"keySchema":{"id":1,"type":"JSON"}}`,
		`{"value":{"a":1},"valueSchema":{"id":1,"type":"PROTOBUF"}}`,
	} {
		s.fails("produce t --input jsonl", line, 1, "has been decoded")
	}
	s.run("produce t --input jsonl", `{"valueSchema":{"id":258,"type":"JSON","name":"Order"},"value":"a"}`)
	s.prints("consume t -e -f %v{hex}", "", "0000000102226122")
}
