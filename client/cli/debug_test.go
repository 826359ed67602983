package cli

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func init() { commands["debug"] = Debug }

// bundle runs `debug bundle` and returns the files of the archive.
func (s shell) bundle(name, flags string) map[string]string {
	s.t.Helper()
	s.run("debug bundle "+name+" "+flags, "")
	archive, err := zip.OpenReader(name)
	if err != nil {
		s.t.Fatal(err)
	}
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		b, err := fs.ReadFile(archive, f.Name)
		if err != nil {
			s.t.Fatal(err)
		}
		files[f.Name] = string(b)
	}
	return files
}

func TestDebugBundle(t *testing.T) {
	s := newShell(t)
	t.Chdir(t.TempDir())
	console := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		fmt.Fprint(w, "page ", r.URL.Path, password)
	}))
	defer console.Close()
	s.run("topic create orders", "")
	s.run("produce orders -k secret-key", "secret-value\n")
	if err := os.WriteFile("password", []byte("secret-password"), 0o600); err != nil {
		t.Fatal(err)
	}

	healthy := s.bundle("healthy.zip", "--http "+console.URL)
	if healthy["errors.txt"] != "" || !strings.Contains(healthy["partition-ls.json"], `"orders"`) {
		t.Errorf("of a healthy cluster: %v", healthy)
	}
	s.fails("debug bundle healthy.zip", "", 1, "exists")

	closed := httptest.NewServer(nil)
	closed.Close()
	outage := s.bundle("outage.zip", fmt.Sprintf("--servers %s --auth-user app --auth-password-file password --http %s", closed.Listener.Addr(), console.URL))
	if !strings.Contains(outage["errors.txt"], "node-ls.json") || !strings.Contains(fmt.Sprint(outage), "page /metrics") {
		t.Errorf("during an outage: %v", outage)
	}
	if all := fmt.Sprint(healthy, outage); strings.Contains(all, "secret") {
		t.Errorf("a bundle holds a secret: %s", all)
	}
}
