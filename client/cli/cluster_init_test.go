package cli

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
)

func init() { commands["cert"] = Cert }

func TestInitWritesValidConfigurations(t *testing.T) {
	for _, c := range []struct {
		args string
		last []string // settings of the last broker
	}{
		{"--hosts A.example", []string{"tls-advertise = a.example:7443", "data-dir = /var/lib/teralog\n", "auth = scram"}},
		{"--hosts 'a, 10.0.0.2, [fd00::3]' --kafka-port 9093 --client-certs",
			[]string{"1@a:7401,2@10.0.0.2:7401,3@[fd00::3]:7401", "tls-listen = 0.0.0.0:7443", "kafka-advertise = [fd00::3]:9093", "tls-client-ca"}},
		{"--hosts localhost,127.0.0.1,::1 --port 9000 --http-port 0", []string{"tls-listen = [::1]:9002", "data-dir = $CONFIG_DIR/data"}},
		{"--hosts a,b,c,d,e,a", []string{"5@e:7401\n", "peer-advertise = a:7402", "data-dir = /var/lib/teralog/node6"}},
	} {
		s, dir := shell{t}, filepath.Join(t.TempDir(), "a #b")
		s.run("cluster init --dir '"+dir+"' "+c.args, "")
		s.fails("cluster init --dir '"+dir+"' "+c.args, "", 1, "nothing is overwritten")
		filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if st, _ := os.Stat(path); err != nil || filepath.Ext(path) != ".crt" && st.Mode()&0o077 != 0 {
				t.Errorf("%s is open to others: %v", path, err)
			}
			return nil
		})
		folders, _ := filepath.Glob(filepath.Join(dir, "node*"))
		var text []byte
		for _, folder := range folders {
			copied := filepath.Join(t.TempDir(), "host 1")
			if err := os.Rename(folder, copied); err != nil {
				t.Fatal(err)
			}
			var notes strings.Builder
			conf := filepath.Join(copied, "teralog.conf")
			if err := broker.ConfigCommand(t.Context(), []string{"check", conf}, nil, io.Discard, &notes); err != nil || notes.Len() > 0 {
				t.Errorf("%s: %s: %v %s", c.args, folder, err, &notes)
			}
			if files, _ := os.ReadDir(copied); len(files) != 5 {
				t.Errorf("a host gets %v", files)
			}
			text, _ = os.ReadFile(conf)
		}
		if slices.ContainsFunc(c.last, func(want string) bool { return !strings.Contains(string(text), want) }) {
			t.Errorf("%s: got\n%s\nwant %q", c.args, text, c.last)
		}
	}
}

func TestInitAndCertRefuseBadInput(t *testing.T) {
	s, dir := shell{t}, filepath.Join(t.TempDir(), "cluster")
	for args, want := range map[string]string{
		"cluster init":                              "--hosts needs",
		"cluster init --hosts a:7443":               "without a scheme or a port",
		"cluster init --hosts a;b":                  "not a host name",
		"cluster init --hosts 10.0.0.256":           "not a host name",
		"cluster init --hosts 0.0.0.0":              "cannot connect",
		"cluster init --hosts localhost,b":          "mixes loopback",
		"cluster init --hosts a,a --peer-port 7444": "must differ by at least 2",
		"cluster init --hosts a,a --port 65535":     "1 to 65534",
		"cluster init --hosts a --days 0":           "--days must be",
		"cluster init --hosts a,b --racks r":        "one rack for each host",
		"cluster init --hosts a,a --data-dirs /d":   "cannot share a directory",
		"cluster init --hosts a --data-dirs /d,/d":  "given twice",
		"cert issue --node 1":                       "--hosts needs",
		"cert issue --node 1 --hosts a --user shop": "either --node",
		"cert issue --user '*'":                     "not a user name",
	} {
		s.fails(args+" --dir "+dir, "", 2, want)
	}
	s.fails("cert renew --dir "+dir, "", 1, "has no ca.crt")
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused command has made the directory")
	}
}
