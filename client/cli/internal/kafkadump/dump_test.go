package kafkadump

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

// samples returns the output of Kafka 4.3.1's tool. The log holds offsets 0 to 48, and the snapshot covers those below 37.
func samples(t testing.TB) (snapshot, log string) {
	read := func(name string) string {
		text, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	return read("snapshot.txt"), read("log.txt")
}

// between returns the batches of log in [first, end) as a segment of their own.
func between(log string, first, end int) string {
	_, rest, _ := strings.Cut(log, fmt.Sprintf("\nbaseOffset: %d ", first))
	rest, _, _ = strings.Cut(rest, fmt.Sprintf("\nbaseOffset: %d ", end))
	return fmt.Sprintf("Dumping segment\nLog starting offset: %d\nbaseOffset: %d %s\n", first, first, rest)
}

// withMarker replaces the record at an offset by one that begins or ends a transaction.
func withMarker(log string, offset int, kind string) string {
	line := regexp.MustCompile(fmt.Sprintf(`(?m)^(\| offset: %d .*? payload: ).*$`, offset))
	return line.ReplaceAllString(log, `${1}{"type":"`+kind+`","version":0,"data":{}}`)
}

func read(texts ...string) (Users, error) {
	var d Dump
	for _, text := range texts {
		if err := d.Read(strings.NewReader(text)); err != nil {
			return nil, err
		}
	}
	users, _, err := d.Users()
	return users, err
}

func TestUsers(t *testing.T) {
	snapshot, log := samples(t)
	want := map[string][]string{
		"admin": {"kafka-admin"}, "alice": {"alice-new", "alice-512"}, "bob": {"bob-512"}, "boot": {"boot-secret"},
		"dave": {"dave-secret"}, "jürgen": {"päss"}, `a "b" payload: {c}`: {"odd"},
	}
	f := func(texts ...string) {
		t.Helper()
		users, err := read(texts...)
		if err != nil || len(users) != len(want) {
			t.Fatalf("got %v, %v", slices.Sorted(maps.Keys(users)), err)
		}
		for name, passwords := range want {
			if len(users[name]) != len(passwords) {
				t.Fatalf("%s has %d verifiers, want %d", name, len(users[name]), len(passwords))
			}
			for i, v := range users[name] {
				if !v.Valid() || !v.MatchesPassword(passwords[i]) {
					t.Errorf("%s of %s does not match %s", v.Mechanism, name, passwords[i])
				}
			}
		}
	}
	f(log)
	f(snapshot + log)
	f(log, snapshot)
	f(between(log, 41, 49), snapshot, between(log, 37, 41))
	f(snapshot, between(log, 0, 12), between(log, 37, 49)) // a gap that the snapshot covers
	powerShell, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+snapshot+log)))
	f(string(powerShell))
	f("\ufeff" + strings.ReplaceAll("SLF4J: no binding\n"+snapshot+log, "\n", " \r\n\r\n"))
}

func TestTransactions(t *testing.T) {
	_, log := samples(t)
	f := func(end string, wantCarol bool) {
		t.Helper()
		text := withMarker(log, 40, beginRecord) // 41 deletes carol, and 43 creates dave
		if end != "" {
			text = withMarker(text, 42, end)
		}
		users, err := read(text)
		if err != nil || (users["carol"] != nil) != wantCarol || (users["dave"] != nil) != (end != "") {
			t.Errorf("got %v, %v", slices.Sorted(maps.Keys(users)), err)
		}
	}
	f(endRecord, false)
	f(abortRecord, true)
	f("", true)
}

func TestRefusals(t *testing.T) {
	snapshot, log := samples(t)
	secret := regexp.MustCompile(`[\w+/]{30}`)
	f := func(want string, texts ...string) {
		t.Helper()
		if _, err := read(texts...); err == nil || !strings.Contains(err.Error(), want) || secret.MatchString(err.Error()) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	without := func(text, pattern string) string {
		return regexp.MustCompile(`(?m)`+pattern).ReplaceAllString(text, "")
	}
	f("no metadata snapshot or log", "")
	f("lacks the log from offset 37", snapshot)
	f("lacks the log from offset 37", snapshot, between(log, 0, 12))
	f("lacks offsets 0 to 36", between(log, 37, 49))
	f("lacks offsets 41 to 41", snapshot, between(log, 37, 41), between(log, 42, 49))
	f("offset 0 twice", log, log)
	f("line 1: the line with", without(log, `^(Dumping|Log starting).*\n`))
	f("before its footer", without(snapshot, `^(baseOffset|\| offset): 22 .*\n`), log)
	f("--cluster-metadata-decoder", without(log, `^\|.*\n`))
	f("line 73: records are missing", without(log, `^\| offset: 41 .*\n`))
	f("records are missing", log[:strings.Index(log, `"serverKey":"F6Bb`)])
	f("damaged", strings.Replace(log, "isvalid: true", "isvalid: false", 1))
	f("damaged", log+"Found 12 invalid bytes at the end of 00000000000000000000.log\n")
	f("could not decode", strings.Replace(log, `payload: {"type":"REMOVE`, "payload: Error at 40, skipping. ", 1))
	f("malformed", strings.Replace(log, `"storedKey":"`, `"storedKey":"*`, 1))
	f("mechanism 3", strings.Replace(log, `"mechanism":2`, `"mechanism":3`, 1))
	f("LC_ALL", strings.Replace(log, "jürgen", "j?rgen", 1))
	f("LC_ALL", strings.Replace(log, "jürgen", "j\xfcrgen", 1))
}
