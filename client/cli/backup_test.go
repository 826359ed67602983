package cli

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
)

func init() {
	commands["backup"], commands["cluster"], commands["audit"], commands["delay"] = Backup, Cluster, Audit, Delay
}

// serveOnDisk starts a broker on real files, and names it in TERALOG_SERVERS.
func serveOnDisk(t *testing.T, settings ...string) shell {
	return newShell(t, inproc.OnDisk(t.TempDir()+"/data"), inproc.Settings(settings...))
}

// await repeats a command until its output has want.
func (s shell) await(line, want string) {
	s.t.Helper()
	for began := time.Now(); !strings.Contains(s.run(line, ""), want); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			s.t.Fatalf("%s never prints %q", line, want)
		}
	}
}

func TestBackupManual(t *testing.T) {
	testenv.Medium(t)
	page, err := os.ReadFile("../../docs/recover/backups.md")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s := serveOnDisk(t)
	s.run("topic create orders", "")
	s.run("produce orders", "one\ntwo\n")
	for line := range strings.SplitSeq(strings.ReplaceAll(string(page), "/mnt/backups", dir), "\n") {
		if command, ok := strings.CutPrefix(line, "teralog "); ok {
			s.run(command, "")
		}
		switch line {
		case "## Restoring topics":
			s.await("backup ls -o json --from file://"+dir+"/prod", `"scheduled": true`)
			s.run("backup status --wait", "")
			s.run("backup schedule --off", "")
		case "## Restoring a cluster":
			s.prints("consume orders-old --from start --until-end -o raw", "", "one\ntwo\n")
			s = serveOnDisk(t)
		}
	}
	s.prints("consume orders --from start --until-end -o raw", "", "one\ntwo\n")
	s.fails("backup create", "", exitUsage, "--to")
	s.fails("backup restore --from file://"+dir, "", exitUsage, "--yes")
	s.fails("backup restore --yes --topics , --from file://"+dir, "", exitUsage, "--topics")
	s.fails("backup cancel", "", 1, "no job")
	s.fails("backup forget --from file:///gone", "", exitUsage, "--yes")
	s.fails("backup forget --from file:///gone --yes", "", exitUsage, "no backups")
	s.fails("backup create --max-pause 0s --to file://"+dir, "", exitUsage, "pause")

	if page, err = os.ReadFile("../../docs/recover/runbooks.md"); err != nil {
		t.Fatal(err)
	}
	_, runbook, _ := strings.Cut(strings.ReplaceAll(string(page), "/mnt/backups", dir), "## The cluster is lost\n")
	runbook, _, _ = strings.Cut(runbook, "\n## ")
	s = serveOnDisk(t)
	for line := range strings.SplitSeq(runbook, "\n") {
		if command, ok := strings.CutPrefix(line, "teralog "); ok {
			s.run(command, "")
		}
	}
	s.await("backup status", "create")
	s.run("backup status --wait", "")
	s.prints("consume orders --from start --until-end -o raw", "", "one\ntwo\n")
}

// serveForSample starts an empty broker, and returns the flags for a frozen backup and its two users.
func serveForSample(t *testing.T, format string) (s shell, from, admin, shop string) {
	sample, err := filepath.Abs("../../testdata/backup/" + format)
	if err != nil {
		t.Fatal(err)
	}
	dir, from := t.TempDir(), " --from "+(&url.URL{Scheme: "file", Path: sample}).String()
	password := testca.Write(t, dir, "admin", []byte("not the sample's password"), 0o600)
	admin = " --auth-user admin --auth-password-file " + password
	shop = " --auth-user shop --auth-password-file " + testca.Write(t, dir, "shop", []byte("sample shop password"), 0o600)
	s = serveOnDisk(t, "allow-insecure-auth=true", "auth=scram", "admin-password-file="+password)
	return s, from, admin, shop
}

// The sample is in format 2 and has a hole. It must never change.
func TestFrozenBackupOfLevel4(t *testing.T) {
	testenv.Medium(t)
	s, from, admin, shop := serveForSample(t, "v2")
	s.fails("backup restore --yes"+from+admin, "", 1, "--skip-damaged")
	s.run("backup restore --yes --skip-damaged"+from+admin, "")
	s.prints("consume orders --from start --until-end -o raw"+shop, "", "first\nlast\n")
	s.fails("consume copy --from start --until-end"+shop, "", exitAuth, "DENIED")
	s.await("delay ls pay -o json"+admin, `"id"`) // also once it is due, since its writer is denied
	s.await("cluster export"+admin, "min.insync.replicas = 1")
	s.await("cluster export"+admin, "remote.copy.lag.ms = 1000")
}

// The sample holds a full and an incremental backup in format 1. It must never change.
func TestFrozenBackup(t *testing.T) {
	testenv.Medium(t)
	s, from, admin, shop := serveForSample(t, "v1")
	dir := t.TempDir()
	s.run("backup verify"+from+admin, "")
	id := strings.Fields(s.run("backup restore --yes"+from+admin, ""))[2]

	s.prints("consume orders --from start --until-end -o raw --read-committed"+shop, "", "two\nthree\ncommitted\nlater\n")
	s.prints("consume orders --group billing --until-end -o raw --read-committed"+admin, "", "later\n")
	s.prints("consume prices --from start --until-end -o raw"+shop, "", "5\n4\n")
	if !strings.Contains(s.run("delay ls reminders"+admin, ""), "1qo3xa0flpoin-0-my7lcy9q-0") {
		s.await("consume reminders --from start --until-end -o raw"+shop, "pending")
	}

	trail := "consume _audit." + id + " --from start --until-end -o raw"
	s.run("audit verify "+testca.Write(t, dir, "trail", []byte(s.run(trail+admin, "")), 0o600), "")
	s.run("audit verify"+admin, "")
	s.await("audit ls"+admin, "backup.restore")
	for _, line := range []string{trail, "backup ls" + from, "backup create --to file://" + dir} { // shop may read every topic
		if _, notes, _ := s.try(line+shop, nil); !strings.Contains(notes, "DENIED") {
			t.Errorf("%s: %s", line, notes)
		}
	}
}

func TestRestoreNamesHoles(t *testing.T) {
	s, dir := serveOnDisk(t), t.TempDir()
	s.run("topic create orders", "")
	s.run("produce orders", "one\ntwo\n")
	s.run("backup create --to file://"+dir, "")
	if err := os.RemoveAll(dir + "/records"); err != nil {
		t.Fatal(err)
	}
	restore := "backup restore --topics orders=rest --from file://" + dir
	s.fails(restore+" --dry-run", "", 1, "--skip-damaged")
	if got := s.run(restore+" --skip-damaged --yes -o json", ""); !strings.Contains(got, `"to": 2`) {
		t.Errorf("got %s, want a hole up to offset 2", got)
	}
}

func TestRestoreNamesHoldsBeforeItAsks(t *testing.T) {
	s, store := serveOnDisk(t), "file://"+t.TempDir()
	s.run("topic create orders -c hold=on", "")
	s.run("backup create --to "+store, "")
	restore := "restore --topics orders=copy --from " + store
	for _, flags := range []string{"", " --dry-run", " --yes"} {
		var out, notes strings.Builder
		err := Backup(t.Context(), strings.Fields(restore+flags), strings.NewReader(""), &out, &notes)
		if (err != nil) != (flags == "") || strings.Count(notes.String(), "copy cannot be deleted") != 1 {
			t.Errorf("%q: got %v and %q, want one warning", flags, err, &notes)
		}
	}
	s.run("backup restore --scratch --yes --topics orders=scratch --from "+store, "")
	s.run("topic delete scratch --yes", "")
}

func TestTopicRestoreNamesHolds(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../testdata/encrypted")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir+"/keys", 0o600); err != nil {
		t.Fatal(err)
	}
	serveOnDisk(t, "tier-url=file://"+dir+"/tier", "store-key-file="+dir+"/keys")
	var out, notes strings.Builder
	err := topicRestore(t.Context(), strings.Fields("orders --scratch -c hold=on"), nil, &out, &notes) // -c prevails
	if err != nil || !strings.Contains(notes.String(), "the topic has hold=on") {
		t.Errorf("got %v and %q, want a warning", err, &notes)
	}
}

// The broker has no store, so only what precedes the restore is printed.
func TestTopicRestoreSpeaksOfHoldsFirst(t *testing.T) {
	serveOnDisk(t)
	for args, want := range map[string]bool{"orders": true, "orders --scratch": false} {
		var out, notes strings.Builder
		err := topicRestore(t.Context(), strings.Fields(args), nil, &out, &notes)
		if err == nil || !strings.Contains(err.Error(), "tier-url") || strings.Contains(notes.String(), "cannot be undone") != want {
			t.Errorf("%s: got %v and %q", args, err, &notes)
		}
	}
}
