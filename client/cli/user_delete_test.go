package cli

import (
	"strings"
	"testing"
)

// wantOutcome runs a command, and expects its exit status and some texts. One that begins with ! must be absent.
func wantOutcome(s securedShell, command string, code int, texts ...string) {
	s.t.Helper()
	out, notes, got := s.try(command, nil)
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if strings.Contains(out+notes, text) == absent {
			s.t.Errorf("%s: %q; want %q present: %t", command, out+notes, text, !absent)
		}
	}
	if got != code {
		s.t.Errorf("%s: exit status %d, want %d: %s", command, got, code, notes)
	}
}

func TestNewUserInheritsNoRights(t *testing.T) {
	commands["acl"] = ACL
	s := newSecuredShell(t)
	const create = "user create shop --password-file monitor.password"
	s.run(create, "")
	s.run("acl allow --principal shop --principal shop-2 --principal role:pay --topic orders --op read", "")
	s.run("acl deny --principal shop --topic secrets --op read", "")

	wantOutcome(s, "user delete shop --dry-run", 0, "would delete", "orders")
	wantOutcome(s, "user delete shop --keep-rules", 0, "these rules stay", "orders")
	wantOutcome(s, "user delete shop", exitNotFound)
	wantOutcome(s, "acl ls --principal shop", 0, "orders", "secrets")

	s.run(create, "")
	wantOutcome(s, "user delete shop", 0, "deleted these rules", "orders", "secrets", "!shop-2")
	s.run(create, "")
	wantOutcome(s, "acl check --principal shop --topic orders --op read", exitAuth)
	wantOutcome(s, "acl ls --principal shop", 0, "!orders", "secrets")

	s.run("user create role:pay --no-password --tenant retail", "")
	s.run("user delete role:pay", "")
	wantOutcome(s, "acl ls", 0, "shop-2", "role:pay")

	s.run("acl allow --principal admin --topic orders --op read", "")
	wantOutcome(s, "user delete admin", exitUsage, "cannot be deleted")
	wantOutcome(s, "acl ls --principal admin", 0, "orders")
}

func TestUserWithPendingDelaysIsNotDeleted(t *testing.T) {
	commands["acl"] = ACL
	s := newSecuredShell(t)
	s.run("topic create orders -p 1", "")
	for _, user := range []string{"shop", "other", "member"} {
		s.run("user create "+user+" --password-file monitor.password", "")
	}
	s.run("acl allow --principal shop --principal other --principal role:pay --topic orders --op write", "")
	s.run("user alter member --role pay", "")
	id := strings.Fields(s.run("produce orders --delay 1h --auth-user shop", "one\n"))[0]
	s.run("produce orders --delay 1h --auth-user member", "two\n")

	wantOutcome(s, "user delete shop", exitConflict, "1 pending delayed")
	wantOutcome(s, "acl check --principal shop --topic orders --op write", 0)
	wantOutcome(s, "user delete member --keep-rules", exitConflict, "1 pending delayed") // its role would go
	s.run("user delete other", "")
	s.run("delay cancel "+id, "")
	s.run("user delete shop", "")
}

func TestUserThatDeletesItselfKeepsItsRights(t *testing.T) {
	commands["acl"] = ACL
	s := newSecuredShell(t)
	s.run("user create ops --password-file monitor.password", "")
	s.run("acl allow --principal ops --cluster --op all", "")
	wantOutcome(s, "user delete ops --auth-user ops", exitUsage, "cannot delete itself")
	wantOutcome(s, "acl check --principal ops --cluster --op alter", 0)
	s.run("user delete ops", "")
}

func TestClusterLogins(t *testing.T) {
	s := newSecuredShell(t)
	wantOutcome(s, "cluster logins", 0, "logins are required")
	wantOutcome(s, "cluster logins off", exitUsage, "--yes")
	wantOutcome(s, "cluster logins none", exitUsage, "on or off")
	wantOutcome(s, "cluster logins off --yes", 0, "auth = none")
	wantOutcome(s, "cluster logins -o json", 0, `"required": false`)
	wantOutcome(s, "cluster logins on", 0, "logins are required")
}
