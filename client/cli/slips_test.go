package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

// warns runs a command that must succeed with want in its notes, or with none if want is empty.
func (s shell) warns(line, want string) {
	s.t.Helper()
	_, notes, code := s.try(line, strings.NewReader(""))
	if code != 0 || !strings.Contains(notes, want) || want == "" && notes != "" {
		s.t.Errorf("%s: exit %d, %q; want 0, %q", line, code, notes, want)
	}
}

func TestGraveChangesAreAnnounced(t *testing.T) {
	s := newShell(t)
	s.warns("topic create t -c retention=1d", "")
	s.run("produce t -z none", strings.Repeat("v", 3000))
	s.run("consume t -g payments --until-end", "")
	s.warns("topic alter t -c retention=1y -c backlog.groups=payments -c backlog.bytes=1KiB", "")
	for _, dry := range []string{" --dry-run", ""} {
		s.warns("topic alter t -c 'backlog.groups=payments, payment'"+dry,
			`(did you mean "payments"?), so t will keep all its records. With backlog.bytes=1KiB, all writes stop at once`)
		s.warns("topic alter t -c retention.ms=604800"+dry, "warning: Existing records may be deleted")
		s.warns("topic alter t -c hold.until=+7y"+dry, "warning: Nobody can delete t")
		s.warns("topic create u -c hold.until=2099-01-01"+dry, "until 2099-01-01")
		s.warns("topic defaults -c retention=1h"+dry, "deleted for good")
		s.warns("topic add-partitions t -p 2"+dry, "cannot be removed")
	}
	s.warns("topic create u -c hold.until=2099-01-01 --if-not-exists", "")
	s.warns("topic alter u -c hold.until=2099-01-01", "")
	s.warns("topic alter u -c backlog.groups=payments", "does not read u")
	s.warns("topic hold t --until +8y", "nobody can undo")
}

func TestBacklogIsNamedWhereUsersLook(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t -z none", "first\n")
	s.run("consume t -g payments --until-end", "")
	s.run("produce t -z none", strings.Repeat("v", 3000))
	s.warns("topic alter t -c backlog.groups=payments -c backlog.bytes=1KiB", "is already")
	for began := time.Now(); !strings.Contains(s.run("topic describe t", ""), "its producers are refused"); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 20*time.Second {
			t.Fatal("topic describe does not name the backlog")
		}
	}
	s.outputHas("topic describe t -o json", `"kind": "backlog_full"`, `"group": "payments"`)
	s.outputHas("group why payments", "backlog.bytes=1KiB; its producers are refused")
}

func TestBinaryKeys(t *testing.T) {
	const key = "00000000000000ff"
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t --key-hex "+key, "wanted\n")
	s.run("produce t -k "+key, "other\n")
	for _, spelling := range []string{key, "0x00000000000000FF", "' 00 00 00 00:00:00-00ff\r'", `\x00000000000000\xff`} {
		s.prints("consume t -e -o raw --key-hex "+spelling, "", "wanted\n")
	}
	for _, bad := range []string{"f", "'1 2'", "zz", "-01"} {
		s.fails("consume t -e --key-hex "+bad, "", exitUsage, "two hexadecimal digits")
	}
	if out := s.fails("consume t -g g -n 1 --exec 'echo $TERALOG_RECORD_KEY_HEX; false'", "", exitPartly, "dead letters"); out != key+"\n" {
		t.Fatalf("the command got the key %q", out)
	}
	s.outputHas("dlq peek g --filter key-hex="+key, "wanted")
	s.run("produce t --delay 1h --key-hex "+key, "later\n")
	s.outputHas("delay ls -o json", `"key_hex": "`+key)
	s.outputHas("delay ls t -o json --key-hex "+key, `"key_hex": "`+key)
	s.outputHas("delay cancel -t t -o json --key-hex "+key, `"records": 1`, key)
}

func TestHugeFilesAreRefused(t *testing.T) {
	s, path := newShell(t), filepath.Join(t.TempDir(), "huge")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 17<<20)); err != nil {
		t.Fatal(err)
	}
	s.fails("topic ls --tls-ca "+path, "", exitUsage, "larger than 16 MiB")
	s.fails("topic ls --tls-cert "+path+" --tls-key "+path, "", exitUsage, "larger than 16 MiB")
	t.Setenv("TERALOG_CLIENT_PROFILES", path)
	s.fails("profile ls", "", 1, "larger than 16 MiB")
}

func TestProfileSaysWhomItOverrides(t *testing.T) {
	t.Setenv("TERALOG_CLIENT_PROFILES", filepath.Join(t.TempDir(), "profiles"))
	t.Setenv("TERALOG_SERVERS", "")
	shell{t}.run("profile add prod --auth-user admin", "")
	shell{t}.run("profile use prod", "")
	f := func(user, args string, warns, asks bool) {
		t.Helper()
		t.Setenv("TERALOG_USER", user)
		var notes strings.Builder
		set := newFlags("", io.Discard)
		set.notes.w = &notes
		err := set.runLocal(t.Context(), split(args), 0, 0, func([]string) error { return set.applyProfile() })
		if err != nil || strings.Contains(notes.String(), "overrides TERALOG_USER="+user+" with admin") != warns || set.doubtful != asks {
			t.Errorf("%s %s: %v, %q, would ask: %v", user, args, err, &notes, set.doubtful)
		}
	}
	f("shop", "", true, true)
	f("shop", "--profile prod", true, false)
	f("shop", "--auth-user shop", false, false)
	f("admin", "", false, false)
	f("", "", false, false)
}

func TestCommandThatCannotStartStopsTheHandler(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.fails("consume t -e -g g --exec ./misspelt", "", 1, "not found") // without a record
	s.run("produce t", "a\nb\n")
	s.run("group alter q -c share.delivery.count.limit=1 -c share.auto.offset.reset=earliest", "")
	for _, args := range []string{"g --exec 'cat | ./misspelt'", "g --exec 'true; /'", "g --exec 'cat )'", "q --exec './misspelt -v'"} {
		s.fails("consume t -e -g "+args, "", 1, "cannot start the command")
	}
	s.prints("consume t -e -g g --exec 'f () { cat; }; f'", "", "ab")
	s.prints("consume t -e -g q --exec 'if true; then cat; fi'", "", "ab")
	s.fails("consume t -e -g h --exec 'exit 127' --permanent-exit 127", "", exitPartly, "dead letters: 2")
}
