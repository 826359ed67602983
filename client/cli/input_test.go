package cli

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

func init() { commands["ping"], commands["profile"], commands["version"] = Ping, Profile, Version }

// savedAs returns the usual ways of saving text that has LF line ends.
func savedAs(text string) []string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	all := []string{text, "\uFEFF" + text, crlf, strings.ReplaceAll(text, "\n", "\r"), strings.TrimSuffix(crlf, "\r\n")}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		for _, units := range []any{utf16.Encode([]rune("\uFEFF" + crlf)), []rune("\uFEFF" + text)} {
			b, _ := binary.Append(nil, order, units)
			all = append(all, string(b))
		}
	}
	return all
}

// stores checks the records that produce appends to topic t, as printed by format.
func (s shell) stores(flags, in, format, want string) {
	s.t.Helper()
	acks, notes, code := s.try("produce t "+flags, iotest.OneByteReader(strings.NewReader(in)))
	if code != 0 {
		s.t.Fatalf("produce %s of %q: %s", flags, in, notes)
	}
	if got := s.run(fmt.Sprintf("consume t -e --from -%d -f '%s'", strings.Count(acks, "\n"), format), ""); got != want {
		s.t.Fatalf("produce %s of %q stores %q, want %q", flags, in, got, want)
	}
}

func TestLineInput(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	for _, in := range savedAs("a:café\n\na:😀\n") {
		s.stores("-K:", in, "%k=%v;", "a=café;a=😀;")
		s.stores("", in, "%v;", "a:café;;a:😀;")
	}
	s.stores("", "a\rb\nc\r\n", "%v;", "a\rb;c\r;")
	s.stores("--input raw", "\xff\xfea\r\n", "%v{hex}", "fffe610d")
	s.stores(`-K '\t' --acks -1 -H k:v -H a:b=c -H 'T: x; y=z'`, "a\tb\n", `%k %s %h\n`, "a b k=v,a:b=c,T=x; y=z\n")
	s.stores("-K= -Zp0", "a=\n", "%k %K %V %t %p %%", "a 1 -1 t 0 %")
	s.fails("produce t", "ok\ncaf\xe9\n", 0, "line 2 is sent unchanged")
	s.fails("produce t", "\xff\xfea\x00\n\x00\x00\xd8a\x00", 1, "after line 1: invalid UTF-16")
	s.fails("produce t", strings.Repeat("x", 2_000_000), 1, "bytes exceeds the topic's max.batch.bytes of 1048576")
}

func TestJSONInput(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	const format, want = "%k %v %h %T;", `7 {"a":[1.0,"}é"]} z=1,h=2 1000;`
	for i, record := range []string{
		`{"key":7,"value":{"a": [1.0, "}é"]},"headers":{"z":1,"h":"2"},"time":"1970-01-01T01:00:01+01:00"}`,
		`{"topic":"x","partition":3,"offset":9,"tstype":"create","ts":1000,"broker":1,"headers":["z","1","h","2"],"key":"7","payload":"{\"a\":[1.0,\"}é\"]}"}`,
		`{"topic":"x","key":"7","value":"{\"a\":[1.0,\"}\u00e9\"]}","headers":[{"key":"z","value":"1"},{"key":"h","value":"2"}],"timestamp":1000,"partition":3,"offset":9}`,
	} {
		var b bytes.Buffer
		json.Indent(&b, []byte(record), "", "  ")
		pretty := b.String()
		forms := []string{record + "\n \n\n" + record, pretty + "\n" + pretty, "[\n" + pretty + ",\n" + pretty + "\n]\n", "[" + record + "," + record + "]"}
		if i == 0 {
			forms = append(forms, savedAs(pretty+"\n"+record+"\n")...)
		}
		for _, in := range forms {
			s.stores("--input jsonl", in, format, want+want)
		}
	}
	for bad, message := range map[string]string{
		"{\"value\":\"caf\xe9\"}":  "byte 0xE9 at column 14 is not UTF-8: the encoding may be Latin-1",
		`{"value":`:                "invalid JSON",
		`{"value":"a`:              "invalid JSON",
		`{"key":"a"},"value":"b"}`: "invalid JSON",
		`{"time":true}`:            `field "time": expected milliseconds`,
		`{"headers":5}`:            `field "headers": expected`,
		`{"id":5}`:                 `unknown field "id"`,
		`null`:                     "expected a JSON object",
	} {
		if acks := s.fails("produce t --input jsonl", "{}\n"+bad+"\n{}\n", exitPartly, "line 2: "+message); strings.Count(acks, "\n") != 2 {
			t.Errorf("around %q, these were stored: %s", bad, acks)
		}
	}
	s.fails("produce t --input jsonl", "[{},\n", 1, "ends inside a JSON array")
	s.run("topic create p --partitions 9", "")
	s.prints("produce p --input jsonl --keep-partition", `{"partition":7}`, "p/7@0\n")
	s.fails("produce p --input jsonl --keep-partition", `{"partition":9}`, 1, "partitions 0 to 8")
	s.fails("produce p --keep-partition", "", exitUsage, "requires --input jsonl")
}

func TestConsumeForms(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p2", "")
	s.run("produce t -p1 -K: -H h=1", "a:1\nb:2\n")
	s.run("produce t -p1 -K: -H h=2 -H g=", "a:3\nb:4\n")
	for flags, want := range map[string]string{
		"-n1": "1", "--from beginning": "1234", "--from-beginning -p 0,1": "1234", "--from 2020-01-01": "1234", "--from 3": "4", "--from 4": "",
		"--key a": "13", "--key b -n 2": "24", "--header h=2": "34", "-H h:1 -k b": "2", "--header g": "34", "--key ''": "",
		"--from '2020-01-01 10:00:00:2200-01-01 10:00'": "1234",
	} {
		s.prints("consume t -e -f %v "+flags, "", want)
	}
	for _, flags := range []string{"--from 100 --until-end", "--from +5 -e", "--from 5:end", "--from 1 -p 0 -e"} {
		s.fails("consume t "+flags, "", exitConflict, "OUT_OF_RANGE")
	}
	s.fails("consume t -f %q", "", exitUsage, `unknown verb "%q"`)
	s.fails("consume t -x", "", exitUsage, "-x; --help")
	s.fails("consume t -form 3", "", exitUsage, "did you mean")
	s.fails("consume t -n many", "", exitUsage, "expected a whole number")
	s.fails("consume t -e --from 2020-01-01", "", 0, "read as UTC")
	s.fails("offsets t --at 20260101", "", 0, "seconds since 1970: 1970-08-23T11:48:21Z; write a date as 2026-01-01")
	s.fails("offsets t --at '2026-01-01 10:00:00'", "", 0, "read as UTC: 2026-01-01T10:00:00Z")
	s.run("offsets --at now --request-timeout 1.5d -- t", "")
}

func TestJSONOutput(t *testing.T) {
	s := newShell(t)
	for _, line := range []string{"topic create t", "topic ls", "topic describe t", "produce t", "consume t -n1", "offsets t", "ping", "version", "topic delete t --yes"} {
		out := s.run(line+" -o json", "v\n")
		if !json.Valid([]byte(out)) || strings.Contains(out, `"id"`) != strings.Contains(out, `"id_str": "`) {
			t.Errorf("%s prints %s", line, out)
		}
	}
	for line, want := range map[string]string{"describe t -o json": "UNKNOWN_TOPIC", "ls --nonsense --output=json": "USAGE"} {
		var b bytes.Buffer
		var got struct{ Error jsonError }
		exit := ReportError(&b, "teralog topic", split(line), Topic(t.Context(), split(line), nil, io.Discard, io.Discard))
		if json.Unmarshal(b.Bytes(), &got) != nil || got.Error.Code != want || got.Error.Exit != exit {
			t.Errorf("%s: exit %d, %s", line, exit, &b)
		}
	}
}

func TestProfiles(t *testing.T) {
	s := newShell(t)
	addr, file := os.Getenv("TERALOG_SERVERS"), filepath.Join(t.TempDir(), "new", "profiles.json")
	t.Setenv("TERALOG_CLIENT_PROFILES", file)
	t.Setenv("TERALOG_SERVERS", "")
	s.run("profile add plain --servers "+addr, "")
	s.run("profile add secure --tls --servers "+addr, "")
	s.run("profile use secure", "")
	s.fails("ping", "", exitUsage, "TLS")
	s.run("ping --profile plain", "")
	s.run("ping --tls=false", "")
	s.run("ping --servers "+addr, "")
	s.fails("profile use other", "", exitNotFound, "no profile")
	s.run("profile rm secure", "")
	s.fails("ping --profile secure", "", exitNotFound, "no profile")
	if st, err := os.Stat(file); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatal(st, err)
	}
	text, _ := os.ReadFile(file)
	for _, saved := range savedAs(string(text)) {
		os.WriteFile(file, []byte(saved), 0o600)
		s.prints("profile ls", "", "PROFILE  CURRENT  SERVERS\nplain    false    "+addr+"\n")
	}
	os.WriteFile(file, []byte("{\n,}"), 0o600)
	s.fails("profile add x", "", exitUsage, "line 2")
}

func TestCompleteFromUsageLine(t *testing.T) {
	help := func(path []string) string {
		return []string{"Commands:\n  sim  simulate\n", "Usage: teralog sim one|site-loss [flags]\n"}[len(path)]
	}
	if got := strings.Join(complete([]string{"sim", ""}, help), " "); got != "one site-loss" {
		t.Errorf("sim completes to %q", got)
	}
}

func TestComplete(t *testing.T) {
	help := func(path []string) string { return shell{t}.run("topic "+strings.Join(path, " ")+" --help", "") }
	for line, want := range map[string]string{"de": "describe defaults delete", "create t --part": "--partitions", "create t x": "", "nonsense de": ""} {
		if got := strings.Join(complete(split(line), help), " "); got != want {
			t.Errorf("%q completes to %q, want %q", line, got, want)
		}
	}
}

func TestHelpListsConnectionFlagsApart(t *testing.T) {
	help := shell{t}.run("consume --workers 7 --help", "")
	own, shared, _ := strings.Cut(help, "\nConnection flags:\n")
	for name, isOwn := range map[string]bool{"--key, -k": true, "-o, --output": true, "--servers, --bootstrap-server": false, "--profile": false, "--tls": false} {
		line := "\n  " + name + " "
		if strings.Contains(own, line) != isOwn || strings.Contains(shared, line) == isOwn {
			t.Errorf("%s is misplaced in\n%s", name, help)
		}
	}
	if strings.Contains(help, "(default 7)") {
		t.Error("a given value is shown as the default")
	}
}

func TestSizeLimitAppliesToEachRecord(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	f := func(flags, in string, wantAcks, wantCode int, wantNote string) {
		t.Helper()
		acks, notes, code := s.try("produce t "+flags, strings.NewReader(in))
		if n := strings.Count(acks, "\n"); n != wantAcks || code != wantCode || !strings.Contains(notes, wantNote) {
			t.Errorf("produce %s of %.20q: %d records, exit %d, %q", flags, in, n, code, notes)
		}
	}
	record, long := `{"value":"`+strings.Repeat("x", 500_000)+`"}`, strings.Repeat("x", maxLine+1)
	f("--input json", "["+strings.Repeat(record+",", 39)+record+"]", 40, 0, "")
	f("--input json", "{}\n{\"value\":\""+long+"\"}\n{}\n", 2, exitPartly, "line 2: ")
	f("--input json", `[{},null,{},7,{}]`, 3, exitPartly, "expected a JSON object")
	f("", "a\n"+long+"\nb\n", 2, exitPartly, "line 2: TOO_LARGE")
	f("--input raw", long+"\nb\n", 1, exitPartly, "line 1: TOO_LARGE")
	f("--txn all", long+"\nb\n", 0, 1, "line 1: TOO_LARGE")

	s.run("topic alter t -c max.batch.bytes=4MiB", "")
	f("--input json", `{"value":"`+strings.Repeat(`\u0000`, 3<<20)+`"}`, 1, 0, "") // as consume prints it
}
