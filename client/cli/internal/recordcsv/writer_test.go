package recordcsv

import (
	"bytes"
	"encoding/csv"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/schema/recordfilter"
)

// The tests of Reader are in package cli, which splits its input into lines.

func TestWrittenTextIsNoFormulaAndComesBack(t *testing.T) {
	w, err := NewWriter(recordfilter.Stored, "key")
	if err != nil {
		t.Fatal(err)
	}
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune("=+-@＝'\",; \t\n1.eA")
	var reader recordfilter.Reader
	for range 20_000 {
		var record recordfilter.Record
		for range random.IntN(5) {
			record.Key = append(record.Key, string(alphabet[random.IntN(len(alphabet))])...)
		}
		reader.Reset(&record)
		row, err := w.AppendRow(nil, &reader)
		if err != nil {
			t.Fatal(err)
		}
		cells, err := csv.NewReader(bytes.NewReader(row)).Read()
		if err != nil || len(cells) != 1 || string(unguard([]byte(cells[0]))) != string(record.Key) {
			t.Fatalf("%q comes back as %q: %v", record.Key, cells, err)
		}
		_, notNumber := strconv.ParseFloat(cells[0], 64)
		if strings.IndexAny(strings.TrimLeft(cells[0], " \n"), "=+-@＝\t") == 0 && (notNumber != nil || cells[0][0] != '-') {
			t.Fatalf("%q is written as the formula %q", record.Key, cells[0])
		}
	}
}
