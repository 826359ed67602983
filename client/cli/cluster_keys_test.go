package cli

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testca"
)

// The samples must never change.
func TestFrozenEncryptedStores(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../testdata/encrypted")); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "keys"))
	if err != nil {
		t.Fatal(err)
	}
	at := func(name string) string { return (&url.URL{Scheme: "file", Path: filepath.Join(dir, name)}).String() }
	s := serveOnDisk(t, "tier-url="+at("tier"), "store-refuse-plain=true", "store-key-file="+testca.Write(t, dir, "private", text, 0o600))
	s.run("topic restore orders", "")
	s.run("backup restore --yes --topics orders=copy --from "+at("backup"), "")
	for _, topic := range []string{"orders", "copy"} {
		s.prints("consume --from start --until-end -o raw "+topic, "", "first\nlast\n")
	}
	listed := strings.Fields(s.run("backup ls --from "+at("backup"), ""))
	s.await("cluster keys -o json --backups "+at("backup"), listed[len(listed)-1])
}
