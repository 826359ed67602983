package cli

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testca"
)

func TestRolesAndTokens(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	idp, dir := testidp.NewFake(t, ln, ln.Addr().String(), time.Hour), t.TempDir()
	t.Chdir(dir)
	commands["user"], commands["acl"] = User, ACL
	secret := testca.Write(t, dir, "secret", []byte(testidp.Secret), 0o600)
	testca.Write(t, dir, "token", []byte("\ufeff\""+idp.Token("ann", nil, nil)+"\"\r\n"), 0o600)
	testca.Write(t, dir, "response", []byte(`{"access_token":"canary"}`), 0o600)
	n := inproc.Start(t, 1, inproc.Settings("auth=scram", "admin-password-file="+secret,
		"allow-insecure-auth=true", "oidc-issuer="+idp.Issuer, "oidc-audience="+testidp.Audience)).Nodes[0]
	t.Setenv("TERALOG_SERVERS", n.Config.Listen)
	const admin, check = " --auth-user admin --auth-password-file secret", "acl check --topic t --op read"
	grant := " --auth-user shop --auth-token-url " + idp.Issuer + "/token --auth-password-file "
	f := func(line string, status int, want string) {
		t.Helper()
		out, notes, code := shell{t}.try(line, strings.NewReader(""))
		if code != status || !strings.Contains(out+notes, want) || strings.Contains(notes, "canary") {
			t.Errorf("%s: got %d, %s%s; want %d, %q", line, code, out, notes, status, want)
		}
	}

	f("acl allow --principal role:team --topic t --op read"+admin, 0, "role:team")
	f("acl deny --principal role:trainee --topic t --op read"+admin, 0, "role:trainee")
	f(check+" --auth-token-file token", 0, "allow role:team")
	f(check+grant+"secret", 0, "allow role:team")
	f(check+grant+"response", 5, "invalid_client")
	f(check+" --auth-token-file response", 2, "only the access token")
	f(check+" --auth-token-file token"+admin, 2, "either a token file")

	f("user create ann --no-password --role trainee,other"+admin, 0, "created")
	f(check+" --auth-token-file token", 5, "deny role:trainee")
	f("user alter ann --role role:team --remove-role trainee"+admin, 0, "updated")
	f("user ls"+admin, 0, "other,team")
	f(check+" --principal ann"+admin, 0, "allow role:team")
	f("user alter ann --role a*"+admin, 2, "not a role name")
}
