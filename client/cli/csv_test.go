package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/teralog/teralog/client/cli/internal/recordcsv"
)

// readCSV returns a line for each row: the key and the object, or the line's number and the error.
func readCSV(text, keyColumn string) string {
	r := recordcsv.Reader{Lines: newLineReader(strings.NewReader(text), maxLine), KeyColumn: keyColumn, Notes: io.Discard}
	var rows []string
	for {
		object, err := r.Next()
		switch {
		case err == nil:
			rows = append(rows, fmt.Sprintf("%s %s", r.Key(), object))
		case badRecord(err) != nil:
			rows = append(rows, fmt.Sprintf("bad %d", r.Line()))
		case err == io.EOF:
			return strings.Join(rows, "\n")
		default:
			return err.Error()
		}
	}
}

func TestCSVAsSpreadsheetsSaveIt(t *testing.T) {
	const clean = "order,note,total\no-1,\"a, b; \"\"c\"\"\",12.30\no-2,\"Grüße\nzwei\",-4\n"
	const want = `o-1 {"order":"o-1","note":"a, b; \"c\"","total":"12.30"}` + "\n" + `o-2 {"order":"o-2","note":"Grüße\nzwei","total":"-4"}`
	separated := func(by string) string {
		return strings.ReplaceAll(strings.ReplaceAll(clean, ",", by), "a"+by+" b", "a, b")
	}
	wide := "\xff\xfe"
	for _, unit := range utf16.Encode([]rune(separated("\t"))) {
		wide += string([]byte{byte(unit), byte(unit >> 8)})
	}
	for name, text := range map[string]string{
		"clean":             clean,
		"byte order mark":   "\uFEFF" + clean,
		"CRLF":              strings.ReplaceAll(clean, "\n", "\r\n"),
		"CR":                strings.ReplaceAll(clean, "\n", "\r"),
		"no last LF":        strings.TrimSuffix(clean, "\n"),
		"semicolons":        separated(";"),
		"named separator":   "sep=|\n" + separated("|"),
		"Unicode text":      wide,
		"empty rows":        "\n,,\n" + strings.Replace(clean, "12.30\n", "12.30\n\n , ,\n", 1) + ",,\n\n",
		"title":             "Corrections\n\n" + clean,
		"padded title":      "\"Corrections, March\";;\n;;\n" + separated(";"),
		"empty columns":     strings.NewReplacer("total\n", "total,,\n", "30\n", "30,,\n").Replace(clean),
		"spaced heading":    strings.Replace(clean, "order,note,", " order , note,", 1),
		"typed with spaces": strings.ReplaceAll(separated(", "), "a,  b", "a, b"),
		"joined files":      strings.Replace(clean, "o-2", "\uFEFForder,note,total\no-2", 1),
	} {
		if got := readCSV(text, "order"); got != want {
			t.Errorf("%s: got\n%s", name, got)
		}
		if got, want := readCSV(text, ""), strings.NewReplacer("o-1 {", " {", "o-2 {", " {").Replace(want); got != want {
			t.Errorf("%s, without a key: got\n%s", name, got)
		}
	}
}

func TestCSVThatIsWrong(t *testing.T) {
	f := func(text, keyColumn, want string) {
		t.Helper()
		if got := readCSV(text, keyColumn); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q: got\n%s\nwant\n%s", text, got, want)
		}
	}
	const last = "\n" + `z {"k":"z","v":"9"}`

	f("", "k", "")
	f("k,v\n", "k", "")
	f("k\na;b\nc;d\n", "k", `a;b {"k":"a;b"}`)
	f("Orders,March\nk,v\nz,9\n", "k", last[1:])
	f("k;v\n1,5;2,5\n", "", ` {"k":"1,5","v":"2,5"}`)
	f("k,v\na\nz,9\n", "k", "bad 2"+last)
	f("k,v\na,1,5\nz,9\n", "k", "bad 2"+last)
	f("k,v\n,1\nz,9\n", "k", "bad 2"+last)
	f("k,v\na,5\" disk\nz,9\n", "k", "bad 2"+last)
	f("k,v\na,Gr\xfc\xdfe\nz,9\n", "k", "bad 2"+last)
	f("k,v\n\na,\"open\nz,9\n", "k", "bad 3"+last)
	f("k,v\na,\"open\nz,\"9\"\n", "k", "bad 2"+last)
	f("k,v\na,"+strings.Repeat("x", maxLine)+"\nz,9\n", "k", "bad 2"+last)
	f("Title\nK,v\na,1\n", "k", `line 2: the column is "K", not "k"`)
	f("a,b\n1,2\n", "k", `line 1: the heading has no column "k", only ["a" "b"]`)
	f("k,v,k\n1,2,3\n", "k", `line 1: the heading has two columns "k"`)
	f(",k,v\n0,a,1\n1,b,2\n", "", "line 1: the heading has no name for column 1")
	f("Orders,March\nk,v,w\na,1,2\n", "", "line 1: the heading has no name for column 3")
}

func TestProduceCSV(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1", "")
	const file, flags = "order,total\no-1,1\no-2\no-3,3\n", "produce t --input csv --key-column order"
	s.fails(flags+" --txn import", file, 1, "line 3")
	s.fails(flags, file, exitPartly, "line 3: the row has 1 cells")
	s.prints("consume t -e -f '%k %v;'", "", `o-1 {"order":"o-1","total":"1"};o-3 {"order":"o-3","total":"3"};`)
	for _, wrong := range []string{"produce t --key-column order", flags + " -k a", flags + " -K:", flags + " --separator x"} {
		s.fails(wrong, file, exitUsage, "")
	}
}

func TestConsumeCSV(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 1", "")
	s.prints("consume t -e -o csv", "", "topic,partition,offset,time,key,value\n")
	s.run("produce t --input jsonl", `{"key":"-o-1","time":1700000000000,"headers":{"tenant":"@7"},"value":{"total":-12.30,"note":"=1+1","items":[{"sku":"a"},{"sku":"b"}]}}
		{"key":{"base64":"/w=="},"time":1700000000500,"value":{"total":"-3","note":"'+49 \"30\"\nx"}}
		{"key":"o-3","time":1700000001000,"value":null}`)
	const columns = "key,time,header.tenant,value.total,value.note,value.items.sku"
	const want = columns + "\n" + `'-o-1,2023-11-14T22:13:20Z,'@7,-12.30,'=1+1,"a, b"` + "\n" +
		`"{""base64"":""/w==""}",2023-11-14T22:13:20.5Z,,-3,"''+49 ""30""` + "\nx\",\n" + "o-3,2023-11-14T22:13:21Z,,,,\n"
	s.prints("consume t -e -o csv --columns "+columns, "", want)
	s.prints("consume t -e -g g -o csv --columns "+columns, "", want)
	if got := readCSV(want, "key"); !strings.HasPrefix(got, `-o-1 {"key":"-o-1"`) || !strings.Contains(got, `"=1+1"`) || !strings.Contains(got, `"'+49 \"30\"\nx"`) {
		t.Errorf("read back as\n%s", got)
	}

	s.run("produce t -k o-4", "{broken\n")
	if out := s.fails("consume t -e --from 3 -o csv --columns key,value.total", "", exitPartly, "t/0@3: the JSON is invalid"); out != "key,value.total\no-4,\n" {
		t.Errorf("got %q", out)
	}
	s.fails("consume t -e --columns key", "", exitUsage, "needs -o csv")
	s.fails("consume t -e -o csv --columns key,total", "", exitUsage, `unknown field "total"`)
}
