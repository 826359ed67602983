package main

import (
	"bytes"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// TestGeneratedFilesAreCurrent also ensures that the manual describes every API of clients, and its versions.
func TestGeneratedFilesAreCurrent(t *testing.T) {
	root := os.DirFS("../../..")
	files, err := generate(root)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := fs.ReadFile(root, name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is stale or missing; run `go generate ./wire`", name)
		}
	}
}

// ping returns a module with one API, whose request has the given directives and fields.
// Of its generated files, one is missing and the other does not parse.
func ping(directives, fields, more string) fstest.MapFS {
	source := "package wire\n// PingRequest pings.\n//\n//wire:api 1 versions=0-1\n"
	for line := range strings.Lines(directives) {
		source += "//wire:" + strings.TrimSpace(line) + "\n"
	}
	source += "type PingRequest struct {" + fields + "}\n" + `
		type PingResponse struct{}
		type ID int32
		type Name string
		type Item struct { A int64; B string; C bool }
		` + more
	return fstest.MapFS{
		"wire/ping.go": {Data: []byte(source)},
		codecFile:      {Data: []byte("<<<<<<< a conflict")},
		manualFile:     {Data: []byte("# P\n\n## Requests\n\nIntro.\n\n## Codes\n")},
	}
}

func TestOutput(t *testing.T) {
	for _, c := range []struct{ name, directives, fields, more, file, want string }{
		{name: "table", file: tableFile,
			want: `APIPing: {"Ping", 0, 1, fresh[PingRequest], fresh[PingResponse], 40},`},
		{name: "defined types", fields: "X ID; Y Name", file: codecFile,
			want: "dst = Append32(dst, m.X) dst = AppendString(dst, string(m.Y)) return dst"},
		{name: "count is checked", fields: "X []ID", file: codecFile,
			want: "m.X = Resize(m.X, r.ArrayLen(4)) for j := range m.X { m.X[j] = ID(r.I32()) }"},
		{name: "later field", directives: "since 1 X\ndefault X -1", fields: "X, Y int8", file: codecFile,
			want: "m.Y = r.I8() m.X = -1 if v >= 1 { m.X = r.I8() }"},
		{name: "paths share a loop", directives: "since 1 X[].C X[].B", fields: "X []Item", file: codecFile,
			want: "if v >= 1 { for i := range m.X { m.X[i].C = r.Bool() m.X[i].B = r.String() } }"},
		{name: "size without moved fields", directives: "since 1 X[].C", fields: "X []Item", file: codecFile,
			want: "func (*Item) least() int { return 9 }"},
		{name: "condition", directives: "if Y X true", fields: "X bool; Y int8", file: codecFile,
			want: "m.Y = 0 m.X = r.Bool() if m.X == true { m.Y = r.I8() }"},
		{name: "check", fields: "X bool", more: "func (*PingRequest) check(*Reader) {}", file: codecFile,
			want: "m.X = r.Bool() m.check(r) }"},
		{name: "hand-written", directives: "manual x []Item", fields: "X chan int", file: codecFile,
			want: "func (*PingRequest) API() API { return APIPing } func (*Item) least()"},
		{name: "layout", directives: "since 1 X[].C\nskip Y", fields: "X []Item; Y int", file: manualFile,
			want: "Intro. ### 1 Ping ``` versions 0 to 1 request x []Item v1+ for each of x: c bool " +
				"response nothing Item = a i64, b string ``` PingRequest pings. ## Codes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			files, err := generate(ping(c.directives, c.fields, c.more))
			if err != nil {
				t.Fatal(err)
			}
			if got := string(files[c.file]); !strings.Contains(strings.Join(strings.Fields(got), " "), c.want) {
				t.Errorf("got\n%s\nwant it to contain\n%s", got, c.want)
			}
		})
	}
}

func TestBadDeclarations(t *testing.T) {
	const pong = "\ntype PongRequest struct{}"
	for _, c := range []struct{ name, directives, fields, more, want string }{
		{name: "no width", fields: "X int", want: "PingRequest: X: type int has no encoding"},
		{name: "nested slices", fields: "X [][]ID", want: "has no encoding"},
		{name: "recursion", fields: "X T", more: "type T struct{ X []T }", want: "T contains itself"},
		{name: "empty element", fields: "X []T", more: "type T struct{}", want: "T takes no bytes"},
		{name: "misspelt", directives: "snice 1 X", want: "unknown directive"},
		{name: "no arguments", directives: "since", want: "arguments are missing"},
		{name: "no such field", directives: "text X", want: "there is no field X"},
		{name: "wrong option", directives: "text X", fields: "X ID", want: "does not apply to type ID"},
		{name: "two options", directives: "text X\nlong X", fields: "X string", want: "already has wire:text"},
		{name: "future version", directives: "since 2 X", fields: "X ID", want: "version from 0 to 1"},
		{name: "bad path", directives: "since 1 X.A", fields: "X []Item", want: "X.A is not the path"},
		{name: "path twice", directives: "since 1 X X", fields: "X ID", want: "named twice"},
		{name: "later condition", directives: "if X Y 1", fields: "X, Y ID", want: "an earlier field"},
		{name: "on a field", fields: "X ID //wire:skip\n", want: "outside the doc comment"},
		{name: "unused", more: "//wire:skip X" + pong, want: "part of no message"},
		{name: "key taken", more: "//wire:api 1" + pong, want: "Pong has key 1, want 2"},
		{name: "no key", more: "//wire:api memory=1" + pong, want: "want wire:api KEY"},
		{name: "no response", more: "//wire:api 2" + pong, want: "there is no struct PongResponse"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := generate(ping(c.directives, c.fields, c.more))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
		})
	}
}

func TestManualKeepsProse(t *testing.T) {
	page := func(heading, layout string) []byte {
		return []byte("# P\n\n## Requests\n\n### " + heading + "\n\n```\n" + layout + "```\n\nProse.\n\n## Codes\n")
	}
	root := ping("", "TxnID string", "")
	root[manualFile].Data = page("7 Ping", "stale\n")
	files, err := generate(root)
	want := page("1 Ping", "versions  0 to 1\nrequest   txnID string\nresponse  nothing\n")
	if got := files[manualFile]; !bytes.Equal(got, want) {
		t.Errorf("got %q (error %v), want %q", got, err, want)
	}

	root[manualFile].Data = page("1 Pong", "")
	if _, err := generate(root); err == nil {
		t.Error("got no error, want one for prose that would be lost")
	}
}

func TestPeerMessages(t *testing.T) {
	generateWith := func(fields, more string) (map[string][]byte, error) {
		root := ping("", "X Item", "type Checked struct{ X bool }\nfunc (*Checked) check(*Reader) {}")
		root[peerDir+"/pong.go"] = &fstest.MapFile{Data: []byte(
			"package peer\n//wire:api 2\ntype PongRequest struct{" + fields + "}\ntype PongResponse struct{}\n" + more)}
		return generate(root)
	}
	files, err := generateWith("X []wire.Item; Y map[wire.ID]bool", "")
	if err != nil {
		t.Fatal(err)
	}
	contains := func(file, text string, want bool) {
		t.Helper()
		if got := string(files[file]); strings.Contains(strings.Join(strings.Fields(got), " "), text) != want {
			t.Errorf("%s:\n%s\nwant %q: %v", file, got, text, want)
		}
	}
	contains(tableFile, `2: {"Pong", 0, 0, nil, nil, 40},`, true)
	contains(tableFile, "APIPong", false)
	contains(codecFile, "Pong", false)
	contains(codecFile, "least()", false)
	contains(peerCodecFile, "m.X = ReadSlice(r, m.X, leastItem, decodeItem)", true)
	contains(peerCodecFile, "func decodeItem(m *Item, r *Reader) { m.A = r.I64()", true)
	contains(peerCodecFile, "m.Y = readMap(r, 5, func() (key ID, value bool) {", true)
	contains(manualFile, "Pong", false)

	refuses := func(fields, more, want string) {
		t.Helper()
		if _, err := generateWith(fields, more); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
	refuses("X wire.Checked", "", "cannot be used outside its package")
	refuses("", "type Item struct{}", "both packages declare Item")
}
