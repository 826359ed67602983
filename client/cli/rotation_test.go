package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testca"
)

// The steps are those of security.md.
func TestPasswordRotationThroughASecondUser(t *testing.T) {
	commands["acl"] = ACL
	s := newSecuredShell(t)
	testca.Write(t, ".", "new.password", []byte("the-new-password"), 0o600)
	const old, next = " --auth-user shop", " --auth-user shop-2 --auth-password-file new.password"
	allow := func(user string) {
		s.run("acl allow --principal "+user+" --topic orders --group billing --transactional-id shop --op all", "")
	}
	s.run("user create shop --password-file monitor.password", "")
	allow("shop")
	s.run("topic create orders -p 1"+old, "")
	s.run("produce orders --txn shop"+old, "one\n")
	s.prints("consume orders -g billing --until-end -o raw"+old, "", "one\n")

	s.run("user create shop-2 --password-file new.password", "")
	allow("shop-2")
	s.run("produce orders"+old, "two\n")
	s.run("produce orders --txn shop"+next, "three\n")
	for strings.Contains(s.run("client ls --interval 100ms -o json", ""), `"shop"`) {
		time.Sleep(10 * time.Millisecond)
	}
	s.run("topic alter orders -c owner=user:shop-2", "")
	s.run("user delete shop --yes", "")

	for range 20 { // instances that were forgotten
		if _, _, code := s.try("topic ls --timeout 200ms"+old, nil); code == 0 {
			t.Fatal("the deleted user has logged in")
		}
	}
	s.prints("consume orders -g billing --until-end -o raw"+next, "", "two\nthree\n")
}
