package cli

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A securedShell runs commands as admin against a broker with logins and TLS.
// All users have the password in the file monitor.password.
type securedShell struct {
	shell
	console string
	tls     *tls.Config
}

const monitorPassword = "monitor-password"

func newSecuredShell(t *testing.T, setup ...func(*inproc.Node)) securedShell {
	dir, ca, c := t.TempDir(), testca.New(t), inproc.Config()
	t.Chdir(dir)
	c.Listen, c.TLSListen, c.HTTP, c.HTTPTLS = "", inproc.AnyPort, inproc.AnyPort, true
	c.TLSCert, c.TLSKey = ca.Issue(x509.Certificate{}).Write(dir, "tls")
	c.Auth, c.AdminPasswordFile = "scram", testca.Write(t, dir, "monitor.password", []byte(monitorPassword), 0o600)

	setup = slices.Insert(setup, 0, func(n *inproc.Node) { n.Config = c })
	c = inproc.Start(t, 1, setup...).Nodes[0].Config
	t.Setenv("TERALOG_SERVERS", c.TLSListen)
	t.Setenv("TERALOG_CLIENT_TLS_CA", testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644))
	t.Setenv("TERALOG_USER", "admin")
	t.Setenv("TERALOG_PASSWORD_FILE", c.AdminPasswordFile)
	return securedShell{shell{t}, c.HTTP, &tls.Config{RootCAs: ca.Pool()}}
}

// showsAll reports whether a task's JSON has the parts that brokers omit for lack of a right.
func showsAll(task, out string) bool {
	const lag = `(?s)"billing".*"lag": [1-9]`
	return regexp.MustCompile(map[string]string{
		"topic ls": "orders", "topic describe": "retention.age", "partition ls": "orders", "group ls": lag, "group describe": lag,
		"txn ls": "import", "delay ls --summary": "orders", "/metrics": `topic="orders"`, "/api/topics": "orders",
	}[task]).MatchString(out)
}

// perform returns an error unless a task of the manual gives the user its full result.
func (s securedShell) perform(user, task string) error {
	if strings.HasPrefix(task, "/") {
		o := client.Options{TLS: s.tls, Credentials: &wire.Credentials{User: user, Password: monitorPassword}}
		var page strings.Builder
		err := getPage(s.t.Context(), o, &url.URL{Scheme: "https", Host: s.console, Path: task}, &page)
		if err == nil && !showsAll(task, page.String()) {
			err = fmt.Errorf("incomplete: %s", &page)
		}
		return err
	}
	arguments := map[string]string{
		"group describe": "billing", "topic describe": "orders", "debug bundle --http": s.console, "top": "--interval 100ms", "client ls": "--interval 100ms",
	}
	line := task + " " + arguments[task] + " --auth-user " + user
	if flags, ok := strings.CutPrefix(line, "debug bundle"); ok {
		files := s.bundle(filepath.Join(s.t.TempDir(), "bundle.zip"), flags)
		complete := !regexp.MustCompile("Forbidden|DENIED").MatchString(files["errors.txt"])
		for _, listing := range []string{"topic", "partition", "group", "txn"} {
			complete = complete && showsAll(listing+" ls", files[listing+"-ls.json"])
		}
		if complete != (files["errors.txt"] == "") {
			s.t.Errorf("%s: complete is %t, but errors.txt is %q", line, complete, files["errors.txt"])
		}
		if !complete {
			return fmt.Errorf("incomplete: %v", files)
		}
		return nil
	}
	if out, notes, code := s.try(line+" -o json", nil); code != 0 || !showsAll(task, out) {
		return fmt.Errorf("exit %d: %s%s", code, out, notes)
	}
	return nil
}

// codeSpans returns each `code span` of a table cell, put into format.
func codeSpans(format, cell string) (all []string) {
	for _, m := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(cell, -1) {
		all = append(all, fmt.Sprintf(format, m[1]))
	}
	return all
}

// TestMonitoringRights runs each task in the manual's table with the rights of its
// row, and again without each of them.
func TestMonitoringRights(t *testing.T) {
	testenv.Long(t)
	commands["user"], commands["acl"], commands["events"], commands["backup"], commands["audit"] = User, ACL, Events, Backup, Audit
	commands["cluster"], commands["node"], commands["partition"], commands["quota"] = Cluster, Node, Partition, Quota
	section := func(path string) string {
		page, err := os.ReadFile("../../docs/" + path)
		if err != nil {
			t.Fatal(err)
		}
		_, text, _ := strings.Cut(string(page), "\n## Monitoring\n")
		text, _, _ = strings.Cut(text, "\n## ")
		return text
	}
	examples := section("secure/security.md") // before the shell changes the directory
	rows := regexp.MustCompile(`(?m)^\| (.*)\|(.*)\|(.*)\|$`).FindAllStringSubmatch(section("reference/rights.md"), -1)
	if len(rows) < 10 {
		t.Fatalf("%d rows", len(rows))
	}
	s := newSecuredShell(t)
	s.run("topic create orders", "")
	s.run("produce orders --txn import", "v\n")
	s.run("produce orders", "v\n") // unlike the transaction's, this record counts at once
	s.run("produce orders --delay 1d", "v\n")
	s.run("group seek billing --topic orders --to start --yes", "")

	users := map[string]string{} // by their rights
	userWith := func(rights []string) string {
		key := fmt.Sprint(rights)
		if users[key] == "" {
			users[key] = fmt.Sprint("user", len(users))
			s.run("user create --password-file monitor.password "+users[key], "")
			for _, right := range rights {
				s.run("acl allow --principal "+users[key]+" "+right, "")
			}
		}
		return users[key]
	}
	for _, row := range rows[1:] {
		rights := append(codeSpans("--cluster --op %s", row[2]), codeSpans("--%s * --op describe", row[3])...)
		for _, task := range codeSpans("%s", row[1]) {
			if err := s.perform(userWith(rights), task); err != nil {
				t.Errorf("%s with %q: %v", task, rights, err)
			}
			for i, right := range rights {
				if s.perform(userWith(slices.Concat(rights[:i], rights[i+1:])), task) == nil {
					t.Errorf("%s does not need %q", task, right)
				}
			}
		}
	}

	for _, example := range regexp.MustCompile(`(?m)^teralog (.*)`).FindAllStringSubmatch(examples, -1) {
		s.run(example[1], "")
	}
	if err := s.perform("monitor", "debug bundle --http"); err != nil {
		t.Error(err)
	}
	for _, line := range []string{"consume orders --until-end", "produce orders", "topic create other", "node drain 1", "audit ls"} {
		s.fails(line+" --auth-user monitor", "v\n", exitAuth, "")
	}
}
