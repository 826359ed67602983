package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
)

// asks declines a command's prompt, and checks what the command has shown by then.
func (s shell) asks(line string, effects ...string) {
	s.t.Helper()
	user, terminal := openTerminal(s.t)
	io.WriteString(user, "no\n")
	_, notes, _ := s.try(line, terminal)
	shown, _, asked := strings.Cut(strings.Join(strings.Fields(notes), " "), "to confirm:")
	for _, effect := range effects {
		if !asked || !strings.Contains(shown, effect) {
			s.t.Errorf("%s does not show %q before it asks:\n%s", line, effect, notes)
		}
	}
}

func TestPromptsShowTheEffect(t *testing.T) {
	s := serveOnDisk(t)
	s.run("topic create t -c trash.period=1h", "")
	s.run("produce t", "a\nb\nc\nd\ne\n")
	s.fails("consume t -g g --from 0:2 --exec false", "", exitPartly, "dead letters")
	s.asks("group seek g --to end", "t 0 2 5 skips 3", "skip 3")
	s.asks("group delete g", "t 0 2 3")
	s.asks("dlq discard g", "discard 2 dead letters")
	s.asks("dlq redrive g --filter value=a", "redrive 1 dead letters", "leave 1")
	s.asks("topic trim t --before 3", "0 0 3", "delete 3 records")

	url := "file://" + t.TempDir()
	s.run("backup create --to "+url, "")
	id := strings.Fields(strings.Split(s.run("backup ls --from "+url, ""), "\n")[1])[0]
	s.asks("backup delete --from "+url+" --id "+id, id+" complete")
	s.asks("backup restore --topics t=old --from "+url, id+" complete", "t as old")

	source := os.Getenv("TERALOG_SERVERS")
	target := newShell(t)
	target.run("mirror create dr --topics t --source "+source, "")
	target.asks("mirror promote dr --force", "dr running "+source, "without its source")
	target.asks("mirror delete dr", "dr running "+source, "writable")

	t.Setenv("TERALOG_SERVERS", source)
	s.run("topic delete t --yes", "")
	s.asks("topic purge t", "IN THE TRASH UNTIL t ")
}

func TestGroupAlterSaysWhatItReleases(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t -K:", "k:paid\nk:shipped\n")
	s.run("group alter q -c share.order=strict -c share.delivery.count.limit=1", "")
	s.fails("consume t -g q -n 1 --exec false", "", exitPartly, "dead letters: 1")
	s.prints("consume t -g q --until-end", "", "") // ends once the letter is written

	const effect = "releases 1 key with 1 waiting record, now blocked by dead letters (t/0@0)"
	s.asks("group alter q -c share.order=key", effect)
	s.asks("group alter q --unset share.order", effect)
	const inFile = "Group q: This " + effect
	file := func(text string) string { return testca.Write(t, t.TempDir(), "cluster.conf", []byte(text), 0o644) }
	byKey := file("[group q]\nshare.order = key\n")
	s.asks("cluster apply "+byKey, inFile)
	for args, warns := range map[string]bool{
		byKey + " --dry-run":                           true,
		file("[group q]\n") + " --only groups --prune": true,
		file("[group other]\nshare.order = key\n") + " --only groups --prune --dry-run": true,
		file("[group q]\nshare.backoff.ms = 5s\n") + " --dry-run":                       false,
	} {
		if _, notes, _ := s.try("cluster apply "+args, nil); strings.Contains(notes, inFile) != warns {
			t.Errorf("cluster apply %s notes %q; want a warning: %v", args, notes, warns)
		}
	}
	s.outputHas("group settings q", "strict")
	if _, notes, code := s.try("group alter q -c share.order=key", nil); code != 0 || !strings.Contains(notes, effect) {
		t.Errorf("in a script: exit %d, %q; want success and a warning", code, notes)
	}
}

func TestACLDeleteShowsTheRules(t *testing.T) {
	commands["acl"] = ACL
	s := newSecuredShell(t)
	s.run("acl allow --principal shop --topic orders --op read", "")
	s.asks("acl delete --principal shop", "shop allow read topic orders")
}

// A promptHook calls asked when a command asks for confirmation.
type promptHook struct{ asked func() }

func (h promptHook) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "to confirm") {
		h.asked()
	}
	return len(b), nil
}

func TestRedriveFailsIfItDoesLessThanWasConfirmed(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", "a\nb\nc\n")
	s.fails("consume t -g g -e --exec false", "", exitPartly, "dead letters")
	user, terminal := openTerminal(t)
	var out strings.Builder
	err := DLQ(t.Context(), split("redrive g"), terminal, &out, promptHook{func() {
		s.run("dlq discard g --filter value=b --yes", "")
		io.WriteString(user, "g\n")
	}})
	if out.String() != "2 redriven, 0 left\n" || err == nil || !strings.Contains(err.Error(), "1 of the confirmed letters were redriven or discarded by someone else") {
		t.Errorf("got %q and %v", &out, err)
	}
}

func TestDiscardSparesLettersThatItDidNotShow(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	fail := func(value string) {
		s.run("produce t", value)
		s.fails("consume t -g g -e --exec false", "", exitPartly, "dead letters")
	}
	fail("shown")
	user, terminal := openTerminal(t)
	err := DLQ(t.Context(), split("discard g"), terminal, io.Discard, promptHook{func() {
		fail("later")
		io.WriteString(user, "g\n")
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.prints("dlq peek g -o raw", "", "later\n")
}
