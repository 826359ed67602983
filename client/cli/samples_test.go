package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

// copyOfSample returns the URL of a copy of a folder of testdata, since a broker writes to its store.
func copyOfSample(t *testing.T, folder string) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../testdata/"+folder)); err != nil {
		t.Fatal(err)
	}
	return "file://" + dir
}

func TestFrozenTieredTopics(t *testing.T) {
	for _, level := range []string{"level2", "level3", "level6"} {
		t.Run(level, func(t *testing.T) {
			s := serveOnDisk(t, "tier-url="+copyOfSample(t, "tier/"+level))
			s.run("topic restore orders", "")
			s.prints("consume orders --from start --until-end -o raw", "", "first\nsecond\nlast\n")
			s.prints("consume orders --from start --until-end -o raw --read-uncommitted", "", "first\nsecond\naborted\nlast\n")
			s.prints("consume orders --from start --until-end -o raw --key a", "", "first\nlast\n")
		})
	}
}

func TestFrozenBackupOfFormat3(t *testing.T) {
	testenv.Medium(t)
	s, from := serveOnDisk(t), " --from "+copyOfSample(t, "backup/v3")
	s.run("backup verify"+from, "")
	s.run("backup restore --yes"+from, "")
	s.prints("consume orders --group billing --until-end -o raw", "", "last\n")

	pending := s.run("delay ls timeouts -o json", "")
	if strings.Count(pending, `"id"`) > 1 {
		t.Errorf("the cancelled record is back: %s", pending)
	} else if !strings.Contains(pending, `"id"`) { // the other has come due since
		s.await("consume timeouts --from start --until-end -o raw", "kept")
	}
	s.prints("consume timeouts --from start --until-end --key cancelled", "", "")
	s.prints("delay cancel --topic timeouts --key cancelled", "", "cancelled 0 records\n")

	s.prints("dlq peek strict -o raw", "", "a2\n")
	s.run("dlq redrive strict --yes", "")
	s.prints("consume steps --group strict -n 2 -o raw", "", "a2\na3\n")
}
