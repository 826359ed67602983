package broker

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/listener/kafka"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var updateDocs = flag.Bool("update-docs", false, "rewrite the generated tables in docs/")

const (
	regenerateDocs  = "go test ./broker -run TestReference -update-docs"
	generatedMarker = "<!-- Generated from here on: " + regenerateDocs + " -->\n\n"
	generatedEnd    = "\n<!-- End of the generated part -->\n" // optional
)

// TestReference checks the manual's reference tables against the code.
func TestReference(t *testing.T) {
	f := func(page string, generate func(old string) string) {
		t.Helper()
		name := filepath.Join("../docs/reference", page)
		text, err := os.ReadFile(name)
		intro, old, found := strings.Cut(string(text), generatedMarker)
		if !found {
			t.Fatalf("%s lacks the marker %q (read error: %v)", name, generatedMarker, err)
		}
		rest := ""
		if end := strings.Index(old, generatedEnd); end >= 0 {
			old, rest = old[:end], old[end:]
		}
		if want := generate(old); *updateDocs {
			if err := os.WriteFile(name, []byte(intro+generatedMarker+want+rest), 0o644); err != nil {
				t.Fatal(err)
			}
		} else if old != want {
			t.Errorf("%s is out of date; run %s", name, regenerateDocs)
		}
	}
	f("configuration.md", func(string) string {
		table := markdownHeader("Setting", "Default", "Meaning")
		for _, k := range Keys {
			table += markdownRow(markdownCode(k.Name), markdownCode(k.Default()), k.Doc)
		}
		return table
	})
	f("topic-settings.md", func(string) string {
		table := markdownHeader("Setting", "Default", "Values", "Meaning")
		for _, s := range coord.TopicSettings() {
			table += markdownRow(markdownCode(s.Key), markdownCode(s.Default), s.Bounds, s.Doc)
		}
		return table
	})
	f("rights.md", func(string) string { return rightsTable() })
	f("metrics.md", func(string) string { return metricTable(t) })
	f("events.md", func(string) string { return eventTable(t) })
	f("errors.md", func(old string) string { return errorCodeTable(t, old) })
}

// rightsTable has a line for each set of rights in ops.Table.
func rightsTable() string {
	var order []string
	plain, audited := map[string][]string{}, map[string][]string{}
	for _, op := range ops.Table {
		needs, name := describeRights(op), markdownCode(op.Name)
		if !slices.Contains(order, needs) {
			order = append(order, needs)
		}
		switch op.Audit {
		case "":
			plain[needs] = append(plain[needs], name)
		case op.Name:
			audited[needs] = append(audited[needs], name)
		default:
			audited[needs] = append(audited[needs], name+" as "+markdownCode(op.Audit))
		}
	}
	table := markdownHeader("Needs", "Operations", "Audited operations")
	for _, needs := range order {
		table += markdownRow(needs, strings.Join(plain[needs], ", "), strings.Join(audited[needs], ", "))
	}
	return table
}

func describeRights(op *ops.Operation) string {
	if op.Superuser {
		return "a superuser"
	}
	var rights []string
	add := func(right wire.Op, resource string) {
		if right != 0 {
			rights = append(rights, fmt.Sprintf("`%v` on the %s", right, resource))
		}
	}
	add(op.Needs.Cluster, "cluster")
	add(op.Needs.Topic, "topic")
	add(op.Needs.Group, "group")
	add(op.Needs.TxnID, "transactional id")
	text := cmp.Or(strings.Join(rights, ", "), "no right")
	if op.Note != "" {
		text += "; " + op.Note
	}
	return text
}

func metricTable(t *testing.T) string {
	r := newRig(t)
	defer r.stop()
	var rows []string
	w := metrics.NewWriter(io.Discard)
	w.Declared = func(name string, kind metrics.Kind, help string, labels []string) {
		rows = append(rows, markdownRow(markdownCode(name), string(kind), markdownCode(strings.Join(labels, "`, `")), help))
	}
	r.b.services.writeMetrics(w)
	kafka.NewServer(kafka.Config{}).Metrics(w)
	slices.Sort(rows)
	return markdownHeader("Metric", "Type", "Labels", "Meaning") + strings.Join(rows, "")
}

// eventTable takes the fields from the comments on the EventKind constants.
func eventTable(t *testing.T) string {
	source, err := os.ReadFile("events.go")
	comments := regexp.MustCompile(`(?m)^\tEvent\w+ .*// (.*)`).FindAllStringSubmatch(string(source), -1)
	if len(comments) != len(kinds)-1 {
		t.Fatalf("%d comments for %d kinds: %v", len(comments), len(kinds)-1, err)
	}
	var rows []string
	for i, k := range kinds[1:] {
		limited := map[bool]string{true: "yes"}[k.Throttled]
		rows = append(rows, markdownRow(markdownCode(k.Name), strings.ToLower(k.Level.String()), limited, k.Message, comments[i][1]))
	}
	slices.Sort(rows)
	return markdownHeader("Kind", "Level", "Limited", "Log message", "Fields") + strings.Join(rows, "")
}

// errorCodeTable lists every code. The last column is edited in the page and
// carried over from old.
func errorCodeTable(t *testing.T, old string) string {
	meanings := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^\| (\d+) .*\| (.+) \|$`).FindAllStringSubmatch(old, -1) {
		meanings[m[1]] = m[2]
	}
	yes := map[bool]string{true: "yes", false: "no"}
	table := markdownHeader("Code", "Name", "Definite", "Retriable", "Meaning")
	for c := wire.CodeOK + 1; !strings.HasPrefix(c.Error(), "CODE_"); c++ {
		number := fmt.Sprint(int(c))
		if meanings[number] == "" {
			t.Errorf("docs/reference/errors.md does not explain %v", c)
		}
		table += markdownRow(number, markdownCode(c.Error()), yes[c.Definite()], yes[c.Retriable()], meanings[number])
	}
	return table
}

func markdownHeader(names ...string) string {
	return markdownRow(names...) + strings.Repeat("|---", len(names)) + "|\n"
}

func markdownRow(cells ...string) string {
	row := "|"
	for _, cell := range cells {
		row += " " + strings.ReplaceAll(cell, "|", `\|`) + " |"
	}
	return row + "\n"
}

func markdownCode(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}
