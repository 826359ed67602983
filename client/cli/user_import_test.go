package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testca"
)

func TestUserImport(t *testing.T) {
	var dump string
	for _, name := range []string{"snapshot.txt", "log.txt"} {
		text, err := os.ReadFile("../../client/cli/internal/kafkadump/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		dump += string(text)
	}
	s := newSecuredShell(t)
	testca.Write(t, ".", "metadata.txt", []byte(dump), 0o600)
	secret := regexp.MustCompile(`[\w+/]{30}`)
	prints := func(out string, patterns ...string) {
		t.Helper()
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(out) || secret.MatchString(out) {
				t.Fatalf("want %s and no secret in\n%s", pattern, out)
			}
		}
	}
	as := func(user, password string) string {
		return " --auth-mechanism scram-sha-512 --auth-user " + user + " --auth-password-file " + testca.Write(t, t.TempDir(), "password", []byte(password), 0o600)
	}
	s.run("user create bob --password-file monitor.password --tenant shop --role readers", "")

	prints(s.run("user import metadata.txt --dry-run", ""), `alice +SCRAM-SHA-256,SCRAM-SHA-512 +would create`, `bob .* would skip: exists`)
	s.fails("topic ls"+as("alice", "alice-512"), "", exitAuth, "password")
	s.fails("user import metadata.txt"+as("bob", monitorPassword), "", exitAuth, "")

	prints(s.run("user import -", dump), `jürgen .* created`, `admin .* skipped: a superuser`)
	s.run("topic ls"+as("dave", "dave-secret"), "")
	s.run("topic ls"+as("bob", monitorPassword), "")
	s.fails("topic ls"+as("carol", "carol-secret"), "", exitAuth, "password")

	prints(s.run("user import metadata.txt --replace -o json", ""), `"result": "replaced"`)
	s.run("topic ls"+as("bob", "bob-512"), "")
	prints(s.run("user ls", ""), `bob +shop +false +true +readers`)
	prints(s.run("audit ls", ""), `user.create.*dave`, `user.passwd.*bob`)

	weak := strings.Replace(dump, `"iterations":16384`, `"iterations":1000`, 1)
	prints(s.fails("user import - --replace", weak, exitPartly, "1 of 7 users"), `dave .* failed: .*has 1000 iterations`, `jürgen .* replaced`)
	s.fails("user import metadata.txt --user carol", "", exitNotFound, `no user "carol"`)
	s.fails("user import monitor.password", "", exitUsage, "monitor.password: no metadata snapshot")

	prints(s.run("user import metadata.txt --replace --user admin --user dave", ""), `admin .* replaced`, `dave .* replaced`)
	s.run("user ls"+as("admin", "kafka-admin"), "")
}
