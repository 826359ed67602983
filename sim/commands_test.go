package sim

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

var updateDocs = flag.Bool("update-docs", false, "rewrite the command reference")

// TestCommandReference checks docs/reference/commands.md against the binary's help.
func TestCommandReference(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the binary")
	}
	if !*updateDocs {
		testenv.Long(t)
	}
	const page, update = "../docs/reference/commands.md", "go test ./sim -run CommandReference -update-docs"
	const marker = "<!-- Generated from here on: " + update + " -->\n\n"
	h := helpReader{t, filepath.Join(t.TempDir(), "teralog.exe")}
	if out, err := exec.Command("go", "build", "-o", h.binary, "..").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	intro, old, _ := strings.Cut(readPage(t, page), marker)
	if want := h.reference(); *updateDocs {
		if err := os.WriteFile(page, []byte(intro+marker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if old != want {
		t.Errorf("%s is out of date; run %s", page, update)
	}
}

type helpReader struct {
	t      *testing.T
	binary string
}

func (h helpReader) run(args string) string {
	out, err := exec.Command(h.binary, strings.Split(args, " ")...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("teralog %s: %v\n%s", args, err, out)
	}
	return string(out)
}

var (
	usageLine = regexp.MustCompile(`(?m)^Usage: teralog (.*?)(?: \[flags\])?$`)
	flagLine  = regexp.MustCompile(`(?m)^  (?:-\w, )?(--?\w[\w.-]*)`)
)

func flagsIn(help string) (flags []string) {
	for _, m := range flagLine.FindAllStringSubmatch(help, -1) {
		flags = append(flags, "`"+m[1]+"`")
	}
	return flags
}

// summaryIn returns what a list of commands, or else an example, says of one.
func summaryIn(help, name string) string {
	for _, prefix := range []string{name, `teralog \w+ ` + name + `\b.*? `} {
		if m := regexp.MustCompile(`(?m)^  ` + prefix + ` +(\w.*)`).FindStringSubmatch(help); m != nil {
			return m[1]
		}
	}
	return ""
}

func (h helpReader) reference() string {
	top, shared := h.run("help"), flagsIn(h.run("ping --help"))
	text := "Client commands also take " + strings.Join(shared, ", ") + ".\n\n| `teralog …` | Purpose | Flags |\n|---|---|---|\n"
	row := func(command, summary string) {
		help := h.run(command + " --help")
		flags := flagsIn(help)
		if slices.Contains(flags, "`--servers`") {
			flags = slices.DeleteFunc(flags, func(f string) bool { return slices.Contains(shared, f) })
		}
		if command == "serve" {
			flags = []string{"All [settings](configuration.md)"}
		}
		if m := usageLine.FindStringSubmatch(help); m != nil && strings.HasPrefix(m[1], command+" ") {
			command = m[1]
		}
		escape := strings.NewReplacer("|", `\|`).Replace
		text += fmt.Sprintf("| `%s` | %s | %s |\n", escape(command), escape(summary), strings.Join(flags, " "))
	}
	for name := range strings.FieldsSeq(h.run("completion --words ")) {
		help, subcommands := h.run(name+" --help"), strings.Fields(h.run("completion --words "+name+" "))
		if len(subcommands) == 0 || help == h.run(name+" "+subcommands[len(subcommands)-1]+" --help") { // one text for all
			row(name, summaryIn(top, name))
			continue
		}
		if name == "dev" { // a command itself, with its subcommands one level down
			row(name, summaryIn(top, name))
			name, help, subcommands = "dev fault", h.run("dev fault --help"), strings.Fields(h.run("completion --words dev fault "))
		}
		for _, sub := range subcommands {
			row(name+" "+sub, summaryIn(help, sub))
		}
	}
	return text
}
