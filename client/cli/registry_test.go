package cli

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
)

// A registryShell has the topic t. Its key o-1 is stored under two schemas and as plain text.
type registryShell struct {
	shell
	registry *registrytest.Fake
	flag     string
}

func newRegistryShell(t *testing.T) registryShell {
	t.Setenv("TERALOG_CLIENT_PROFILES", filepath.Join(t.TempDir(), "profiles"))
	s, text := registryShell{shell: newShell(t), registry: new(registrytest.Fake)}, registrytest.AvroString
	server := httptest.NewServer(s.registry)
	t.Cleanup(server.Close)
	s.flag = " --schema-registry " + server.URL
	key := s.registry.Add("t-key", registrytest.Schema{Text: `"string"`})
	laterKey := s.registry.Add("t-key", registrytest.Schema{Text: `{"type":"string","avro.java.string":"String"}`})
	order := s.registry.Add("t-value", registrytest.Schema{Text: `{"type":"record","name":"Order","fields":[{"name":"state","type":"string"}]}`})
	var lines string
	for _, r := range [][2]string{
		{key + text("o-1"), order + text("new")},
		{key + text("o-2"), registrytest.Frame(9)},
		{laterKey + text("o-1"), order + text("paid\x1b")},
		{"o-1", "plain"},
	} {
		encode := base64.StdEncoding.EncodeToString
		lines += fmt.Sprintf(`{"key":{"base64":%q},"value":{"base64":%q},"time":1700000000000}`+"\n", encode([]byte(r[0])), encode([]byte(r[1])))
	}
	s.run("topic create t -p 1 -c index.keys=on", "")
	s.run("produce t --input jsonl", lines)
	return s
}

func (s registryShell) shows(line string, parts ...string) string {
	s.t.Helper()
	out := s.run(line, "")
	for _, part := range parts {
		if !strings.Contains(out, part) {
			s.t.Errorf("%s prints\n%swithout %s", line, out, part)
		}
	}
	return out
}

func TestConsumeDecodes(t *testing.T) {
	s := newRegistryShell(t)
	stored := s.run("consume t -e -o jsonl", "")
	if s.registry.Requests() != 0 || strings.Contains(stored, "Schema") {
		t.Errorf("without the flag: %d requests, and\n%s", s.registry.Requests(), stored)
	}
	decoded := s.shows("consume t -e -o jsonl"+s.flag,
		`"key":"o-1","keySchema":{"id":1,"type":"AVRO","name":"string"},"value":{"state":"new"},"valueSchema":{"id":3,"type":"AVRO","name":"Order"},`,
		`"value":"\u0000\u0000\u0000\u0000\t","valueError":"schema 9: not in the registry",`, `"key":"o-1","value":"plain",`)
	s.shows("consume t -e"+s.flag, "\to-1\t{\"state\":\"paid\\u001b\"}\n", `\t" (not decoded: schema 9: not in the registry)`)
	s.prints("consume t -n 1 -o raw"+s.flag, "", `{"state":"new"}`+"\n")
	s.prints("consume t -n 1 -f '%k %v %V %v{hex}'"+s.flag, "", `"o-1" {"state":"new"} 9 0000000003066e6577`)
	s.fails("consume t -e -o raw"+s.flag, "", 0, "warning: some keys or values are not decoded: schema 9")
	s.shows("consume t -e -g readers"+s.flag, `{"state":"new"}`)
	s.prints("consume t -n 1 -g handlers --exec cat"+s.flag, "", registrytest.Frame(3)+"\x06new")

	// A copy of decoded lines would store JSON where consumers expect Avro.
	first, _, _ := strings.Cut(decoded, "\n")
	if _, notes, code := s.try("produce t --input jsonl", strings.NewReader(first)); code == 0 || !strings.Contains(notes, "has been decoded") {
		t.Errorf("a decoded line: exit %d, %s", code, notes)
	}
	s.prints("consume t -e -o jsonl", "", stored)

	s.registry.Instead(http.NotFound)
	s.shows("consume t -e -o jsonl"+s.flag, `"keyError":"the schema registry failed: status 404`, `"value":"plain"`)
	s.fails("consume t -e --key o-1"+s.flag, "", exitUnreachable, "cannot tell how t stores its keys")
	s.fails("consume t -e --schema-registry r.test:8081", "", exitUsage, "expected one URL")
}

func TestConsumeFindsAvroKeys(t *testing.T) {
	s := newRegistryShell(t)
	for _, how := range []string{"-e", "-n 3", "-e -g g"} {
		s.prints("consume t --key o-1 -f '%o ' "+how+s.flag, "", "0 2 3 ")
	}
	s.prints("consume t --key o-1 -f '%o ' -e -n 1"+s.flag, "", "0 ")
	s.prints("consume t --key-hex 6f2d31 -f '%o ' -e"+s.flag, "", "3 ")
	s.prints("consume t --key o-1 -f '%o ' -e", "", "3 ")
}

func TestDeadLettersAreDecoded(t *testing.T) {
	s := newRegistryShell(t)
	s.try("consume t -e -g g --exec false --retries none", strings.NewReader(""))
	s.shows("dlq peek g -o jsonl"+s.flag, `"value":{"state":"new"},"valueSchema":{"id":3,`, `"valueError":"schema 9`, `"attempts":1`)
	const filters = ` --filter key=o-1 --filter 'value~"state":"new"'`
	s.prints("dlq peek g -o raw"+filters+s.flag, "", `{"state":"new"}`+"\n")
	s.shows("dlq discard g --yes"+filters+s.flag, "1 discarded, 3 left")
}

func TestProfileHoldsRegistry(t *testing.T) {
	s := newRegistryShell(t)
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.fails("profile add p --schema-registry https://u:secret@r.test", "", exitUsage, "takes no login")
	s.run("profile add p --schema-registry-user u --schema-registry-password-file "+password+s.flag, "")
	s.shows("consume t -n 1 --profile p", `{"state":"new"}`)
	s.shows("consume t -n 1 --profile p --schema-registry=", `\x06new"`)
	s.shows("topic ls --profile p", "t ") // a command without the flags

	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("another registry has got the profile's login")
		}
		s.registry.ServeHTTP(w, r)
	}))
	defer other.Close()
	s.shows("consume t -n 1 --profile p --schema-registry "+other.URL, `{"state":"new"}`)
}
