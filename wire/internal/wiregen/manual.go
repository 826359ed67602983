package main

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	requestsHeading = "\n## Requests\n"
	fence           = "```\n"
	pageWidth       = 116
)

// writeManual returns page with a heading and a current layout for each API of clients.
func writeManual(s *schema, page string) ([]byte, error) {
	apis := slices.DeleteFunc(slices.Clone(s.apis), func(a *api) bool { return a.request.peer })
	before, rest, _ := strings.Cut(page, requestsHeading)
	requests, after, ok := strings.Cut(rest, "\n## ")
	if !ok {
		return nil, errors.New(`want a section "Requests" and another after it`)
	}
	parts := strings.Split(requests, "\n### ")
	prose := map[string]string{} // by the API's name, so that it survives a change of the key
	for _, part := range parts[1:] {
		heading, text, _ := strings.Cut(part, "\n")
		_, name, _ := strings.Cut(heading, " ")
		if !slices.ContainsFunc(apis, func(a *api) bool { return a.name == name }) {
			return nil, fmt.Errorf("section %q describes no API of clients; rename or remove it", heading)
		}
		if block, ok := strings.CutPrefix(strings.TrimLeft(text, "\n"), fence); ok {
			_, text, _ = strings.Cut(block, fence)
		}
		prose[name] = text
	}

	out := bytes.NewBufferString(before + requestsHeading + parts[0])
	for _, a := range apis {
		fmt.Fprintf(out, "\n### %d %s\n\n%s", a.key, a.name, fence)
		writeLayouts(out, a)
		out.WriteString(fence)
		text, known := prose[a.name]
		if !known {
			text = a.doc
		}
		if text = strings.TrimSpace(text); text != "" {
			fmt.Fprintf(out, "\n%s\n", text)
		}
	}
	out.WriteString("\n## " + after)
	return out.Bytes(), nil
}

// writeLayouts writes an API's messages, then every struct that they name.
func writeLayouts(out *bytes.Buffer, a *api) {
	if a.maxVersion > 0 {
		fmt.Fprintf(out, "versions  %d to %d\n", a.minVersion, a.maxVersion)
	}
	queue := []*structure{a.request, a.response}
	for i := 0; i < len(queue); i++ {
		s := queue[i]
		label, version := s.name+" = ", 0
		if i < 2 {
			label, version = []string{"request   ", "response  "}[i], a.maxVersion
		} else if i == 2 {
			out.WriteString("\n")
		}
		lines, uses := describe(s, version)
		for _, line := range lines {
			writeWrapped(out, label, line)
			label = strings.Repeat(" ", len(label))
		}
		for _, used := range uses {
			if !slices.Contains(queue, used) {
				queue = append(queue, used)
			}
		}
	}
}

// describe returns a line for each section of s up to a version, and the structs that they name.
func describe(s *structure, version int) (lines []string, uses []*structure) {
	if s.manual != nil {
		return s.manual, s.uses
	}
	for _, sec := range s.layout() {
		if sec.since > version {
			continue
		}
		var fields []string
		for _, f := range sec.refs {
			text := lowerPath(f.path) + " " + f.form.layout
			if f.ifField != "" {
				text += fmt.Sprintf(" (only if %s is %s)", lowerPath(f.ifField), f.ifValue)
			}
			fields = append(fields, text)
			if used := f.form.structure(); used != nil {
				uses = append(uses, used)
			}
		}
		line := strings.Join(fields, ", ")
		if sec.each != "" {
			line = fmt.Sprintf("for each of %s: %s", lowerPath(sec.each), line)
		}
		if sec.since > 0 {
			line = fmt.Sprintf("v%d+ %s", sec.since, line)
		}
		lines = append(lines, line)
	}
	if lines == nil {
		return []string{"nothing"}, nil
	}
	return lines, uses
}

// writeWrapped writes label and text, which it breaks after commas.
func writeWrapped(out *bytes.Buffer, label, text string) {
	line := label
	for _, item := range strings.SplitAfter(text, ", ") {
		if line != label && len(line)+len(item) > pageWidth {
			fmt.Fprintln(out, strings.TrimRight(line, " "))
			line = strings.Repeat(" ", len(label)+2)
		}
		line += item
	}
	fmt.Fprintln(out, line)
}

var leadingCapitals = regexp.MustCompile(`\b[A-Z]+`)

// lowerPath spells Spec.ACLs as spec.acls, and TxnID as txnID.
func lowerPath(path string) string {
	return leadingCapitals.ReplaceAllStringFunc(path, strings.ToLower)
}
