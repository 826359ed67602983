package coord

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// TestFrozenLevel2 reads the commands, entries and final snapshot of a cluster as
// feature level 2 first wrote them. They must keep their bytes and their meaning.
func TestFrozenLevel2(t *testing.T) {
	text, err := os.ReadFile("testdata/level2.txt")
	if err != nil {
		t.Fatal(err)
	}
	d, commands, records := emptyImage.edit(), map[byte]bool{}, map[recordKind]bool{}
	for line := range strings.Lines(string(text)) {
		kind, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
		b, _ := hex.DecodeString(digits)
		var again []byte
		switch kind {
		case "command":
			if cmd, err := ReadCommand(b); err == nil {
				again, commands[b[1]] = AppendCommand(nil, cmd), true
			}
		case "entry":
			if e, err := readEntry(b); err == nil && d.replay(d.version+1, e) == nil {
				again = wire.AppendCount([]byte{entryVersion}, len(e))
				for _, c := range e {
					again = appendChange(again, c)
					for _, r := range c.records {
						records[r.kind()] = true
					}
				}
			}
		case "state":
			again = state(&d.Image)
		}
		if len(b) == 0 || !bytes.Equal(again, b) {
			t.Fatalf("%s\n%x is now\n%x", kind, b, again)
		}
	}
	for number, cmd := range clusterCommands {
		if cmd != nil && !commands[byte(number)] {
			t.Errorf("%T has no sample; add a line such as: command %x", cmd, AppendCommand(nil, cmd))
		}
	}
	for _, r := range clusterRecords {
		if !records[r.kind()] {
			t.Errorf("%T has no sample", r)
		}
	}
}
