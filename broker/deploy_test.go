package broker

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/cli/exitcode"
)

const unitFile = "../deploy/systemd/teralog.service"

// directives reads a unit; one that is given more than once has all its values.
func directives(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && name[0] != '#' {
			got[name] = append(got[name], value)
		}
	}
	return got
}

// TestUnit holds the unit to what the code does: its exit codes, and times that
// leave room for those a broker takes.
func TestUnit(t *testing.T) {
	unit, c := directives(t), DefaultConfig()
	seconds := func(name string) time.Duration {
		t.Helper()
		n, err := strconv.Atoi(strings.Join(unit[name], " "))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return time.Duration(n) * time.Second
	}
	f := func(name, want string) {
		t.Helper()
		if got := strings.Join(unit[name], " "); got != want {
			t.Errorf("%s=%s, want %s", name, got, want)
		}
	}

	f("After", "network-online.target time-sync.target")
	f("Wants", "network-online.target") // only a time service may pull in time-sync.target
	f("Type", "notify")
	f("RestartPreventExitStatus", strconv.Itoa(exitcode.IO)+" "+strconv.Itoa(exitcode.Config))
	f("RestrictAddressFamilies", "AF_INET AF_INET6 AF_UNIX AF_NETLINK") // net.InterfaceAddrs needs the last
	f("UMask", "0077")
	f("LimitCORE", "0")
	f("CapabilityBoundingSet", "")
	if got := seconds("TimeoutStopSec"); got < 2*c.DrainTimeout {
		t.Errorf("a stop may take %v, of which requests may take %v", got, c.DrainTimeout)
	}
	if got := seconds("WatchdogSec"); got < 2*c.FlushLost {
		t.Errorf("the watchdog waits %v, a flush %v", got, c.FlushLost)
	}
}

// TestUnitVerified asks systemd, where there is one, what it thinks of the unit.
func TestUnitVerified(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("there is no systemd-analyze here")
	}
	text, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable() // the unit's own is not installed here
	if err != nil {
		t.Fatal(err)
	}
	unit := filepath.Join(t.TempDir(), "teralog.service")
	if err := os.WriteFile(unit, []byte(strings.Replace(string(text), "/usr/local/bin/teralog", self, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(analyze, "verify", "--man=no", unit).CombinedOutput(); err != nil || len(unknownCachestat.ReplaceAll(out, nil)) > 0 {
		t.Errorf("verify: %v\n%s", err, out)
	}
	out, err := exec.Command(analyze, "security", "--offline=true", unit).CombinedOutput()
	score := regexp.MustCompile(`exposure level for teralog\.service: ([0-9.]+)`).FindSubmatch(out)
	if err != nil || score == nil {
		t.Fatalf("security: %v\n%s", err, out)
	}
	if n, err := strconv.ParseFloat(string(score[1]), 64); err != nil || n > 1.5 {
		t.Errorf("the exposure is %s of 10; docs/operate/deployment.md says 1.5", score[1])
	}
}

// TestInstall lays everything out below a folder, twice, and keeps what an
// operator has changed.
func TestInstall(t *testing.T) {
	root := t.TempDir()
	binary := filepath.Join(root, "binary") // stands for ours, which takes long to build
	if err := os.WriteFile(binary, []byte("#!/bin/sh\n[ \"$1\" = version ] || grep -q '^data-dir' \"$3\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	install := func() (string, error) {
		cmd := exec.Command("../deploy/install.sh", binary)
		cmd.Env = append(os.Environ(), "DESTDIR="+root)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := install(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, name := range []string{"usr/local/bin/teralog", "etc/systemd/system/teralog.service", "etc/sysctl.d/90-teralog.conf"} {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Error(err)
		}
	}
	config := filepath.Join(root, "etc/teralog/teralog.conf")
	c := DefaultConfig()
	if err := c.ReadFile(config); err != nil || c.DataDirs[0] != "/var/lib/teralog" || c.HTTP == "" {
		t.Fatalf("%+v, %v", c, err)
	}

	if err := os.WriteFile(config, []byte("data-dir = /mine\n"), 0o640); err != nil {
		t.Fatal(err)
	}
	if out, err := install(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if text, err := os.ReadFile(config); err != nil || string(text) != "data-dir = /mine\n" {
		t.Fatalf("%q, %v", text, err)
	}
	// A configuration that the new binary refuses ends it before the old one is gone.
	if err := os.WriteFile(config, []byte("nothing\n"), 0o640); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "usr/local/bin/teralog"), []byte("old"), 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := install(); err == nil {
		t.Fatalf("installed beside a bad configuration:\n%s", out)
	}
	if text, err := os.ReadFile(filepath.Join(root, "usr/local/bin/teralog")); err != nil || string(text) != "old" {
		t.Fatalf("%q, %v", text, err)
	}
}

// TestManualMetricNames checks that the manual names only metrics that exist.
func TestManualMetricNames(t *testing.T) {
	reference, err := os.ReadFile("../docs/reference/metrics.md") // generated; TestReference checks it
	if err != nil {
		t.Fatal(err)
	}
	served := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)`").FindAllSubmatch(reference, -1) {
		served[string(m[1])] = true
	}
	pages, _ := filepath.Glob("../docs/*/*.md")
	named := map[string]bool{}
	for _, page := range pages {
		if filepath.Base(page) == "ansible.md" { // its variables have the same prefix
			continue
		}
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("`((?:process|go|teralog)_[a-z_]+[a-z])`").FindAllStringSubmatch(string(text), -1) {
			if named[m[1]] = true; !served[m[1]] {
				t.Errorf("%s names %s, which /metrics does not serve", page, m[1])
			}
		}
	}
	if len(named) <= len(served)/2 {
		t.Errorf("found %d of %d metrics in the manual", len(named), len(served))
	}
}

// unknownCachestat matches the warning of a systemd that predates the call.
var unknownCachestat = regexp.MustCompile(`.*(ignoring: cachestat|cachestat is not known).*\n`)

// TestUnitAllowsOurCalls compares the unit's filter, as systemd expands it, with
// the system calls named in the broker's source.
func TestUnitAllowsOurCalls(t *testing.T) {
	listing, err := exec.Command("systemd-analyze", "syscall-filter").Output()
	if err != nil {
		t.Skip("systemd-analyze:", err)
	}
	groups, group := map[string][]string{"@known": {"cachestat"}}, ""
	for line := range strings.Lines(string(listing)) {
		if name := strings.TrimSpace(line); line[0] == '@' {
			group = name
		} else if name != "" && name[0] != '#' {
			groups[group] = append(groups[group], name)
		}
	}
	fold := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }
	allowed := map[string]bool{}
	var set func(names []string, allow bool)
	set = func(names []string, allow bool) {
		for _, name := range names {
			allowed[fold(name)] = allow
			set(groups[name], allow)
		}
	}
	set(groups["@known"], false)
	for _, filter := range directives(t)["SystemCallFilter"] {
		names, deny := strings.CutPrefix(filter, "~")
		set(strings.Fields(names), !deny)
	}
	out, err := exec.Command("grep", "-rhoE", "--include=*.go", "--exclude=*_test.go", "--exclude=*_darwin.go", `\b(unix|syscall)\.\w+`,
		".", "../storage", "../repl", "../coord", "../wire", "../mem").Output()
	if err != nil || !strings.Contains(string(out), "unix.Fdatasync") {
		t.Fatalf("searching the source: %v", err)
	}
	for call := range strings.FieldsSeq(string(out)) {
		_, name, _ := strings.Cut(call, ".")
		if ok, known := allowed[fold(strings.TrimPrefix(name, "SYS_"))]; known && !ok && name != "Syscall" && name != "Signal" {
			t.Errorf("the unit refuses %s", call)
		}
	}
}

func TestInstallChecksTheFileAndKeepsModes(t *testing.T) {
	root, onPath := t.TempDir(), t.TempDir()
	etc := filepath.Join(root, "etc/teralog")
	script, err := filepath.Abs("../deploy/install.sh")
	if err = errors.Join(err, os.MkdirAll(etc, 0o700), os.WriteFile(onPath+"/teralog", []byte("#!/bin/sh\n"), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, status := range []string{"1", "0"} {
		if err := os.WriteFile(root+"/teralog", []byte("#!/bin/sh\nexit "+status), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(script, "teralog")
		cmd.Dir, cmd.Env = root, append(os.Environ(), "DESTDIR="+root, "PATH="+onPath+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); (err == nil) != (status == "0") {
			t.Errorf("installing a binary that exits with %s: %v\n%s", status, err, out)
		}
	}
	if info, err := os.Stat(etc); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the mode of %s changed: %v", etc, err)
	}
}
