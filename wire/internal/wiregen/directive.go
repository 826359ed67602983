package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A directive is a comment of the form "//wire:verb text".
type directive struct{ verb, text string }

func directives(comments ...*ast.CommentGroup) (all []directive) {
	for _, group := range comments {
		for _, c := range group.List {
			if line, ok := strings.CutPrefix(c.Text, "//wire:"); ok {
				verb, text, _ := strings.Cut(line, " ")
				all = append(all, directive{verb, text})
			}
		}
	}
	return all
}

const defaultMemory = 40

var apiSyntax = regexp.MustCompile(`^(\d{1,4})(?: versions=(\d{1,4})-(\d{1,4}))?(?: memory=([1-9]\d{0,3}))?$`)

func parseAPI(request, text string) (*api, error) {
	name, isRequest := strings.CutSuffix(request, "Request")
	match := apiSyntax.FindStringSubmatch(text)
	if !isRequest || match == nil {
		return nil, errors.New("want wire:api KEY [versions=MIN-MAX] [memory=N] on a type whose name ends in Request")
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(match[i]) // 0 if it was left out
		return n
	}
	a := &api{name: name, key: number(1), minVersion: number(2), maxVersion: number(3)}
	a.memory = cmp.Or(number(4), defaultMemory)
	if a.minVersion > a.maxVersion {
		return nil, errors.New("the range of versions is empty")
	}
	return a, nil
}

// apply records a directive, except api and since, which have passes of their own.
func (s *structure) apply(d directive) error {
	args := strings.Fields(d.text)
	if len(args) == 0 {
		return errors.New("arguments are missing")
	}
	if s.api == nil && (d.verb == "since" || d.verb == "manual") {
		return errors.New("only a message may have this directive")
	}
	switch d.verb {
	case "api", "since":
	case "manual":
		s.manual = append(s.manual, d.text)
	case "skip", "text", "long", "clone", "copy":
		for _, name := range args {
			if err := s.applyToField(d.verb, name, nil); err != nil {
				return err
			}
		}
	case "default", "custom", "if":
		if len(args) < 2 {
			return errors.New("arguments are missing")
		}
		return s.applyToField(d.verb, args[0], args[1:])
	default:
		return errors.New("unknown directive")
	}
	return nil
}

func (s *structure) applyToField(verb, name string, args []string) error {
	at := s.index(name)
	if at < 0 {
		return fmt.Errorf("there is no field %s", name)
	}
	switch f := s.fields[at]; {
	case verb == "default":
		f.absent = strings.Join(args, " ")
	case verb == "if":
		if other := s.index(args[0]); len(args) != 2 || other < 0 || other >= at {
			return errors.New("want a field, an earlier field and a constant")
		}
		f.ifField, f.ifValue = args[0], args[1]
	case f.option != "":
		return fmt.Errorf("%s already has wire:%s", name, f.option)
	default:
		f.option, f.custom = verb, strings.Join(args, " ")
	}
	return nil
}

// index returns the position of a field, or -1.
func (s *structure) index(name string) int {
	return slices.IndexFunc(s.fields, func(f *field) bool { return f.name == name })
}

// addSections records a since directive. Neighbouring paths through one array share a loop.
func (s *structure) addSections(args []string) error {
	since, err := strconv.Atoi(args[0])
	if err != nil || since < 0 || since > s.api.maxVersion || len(args) < 2 {
		return fmt.Errorf("want a version from 0 to %d, then fields", s.api.maxVersion)
	}
	for i, path := range args[1:] {
		f := s.find(path)
		if f == nil || strings.Count(path, "[]") > 1 {
			return fmt.Errorf("%s is not the path of an encoded field through at most one array", path)
		}
		each, rest, repeated := strings.Cut(path, "[].")
		if !repeated {
			each, rest = "", path
		}
		for _, sec := range s.sections {
			if sec.each == each && slices.Contains(sec.refs, ref{rest, f}) {
				return fmt.Errorf("%s is named twice", path)
			}
		}
		if i == 0 || s.sections[len(s.sections)-1].each != each {
			s.sections = append(s.sections, section{since: since, each: each})
		}
		last := &s.sections[len(s.sections)-1]
		last.refs = append(last.refs, ref{rest, f})
		f.moved = true
	}
	return nil
}

// find returns the encoded field at a path, or nil.
func (s *structure) find(path string) *field {
	first, rest, deeper := strings.Cut(path, ".")
	name, repeated := strings.CutSuffix(first, "[]")
	at := s.index(name)
	if at < 0 || s.fields[at].form == nil {
		return nil
	}
	switch f := s.fields[at]; {
	case !deeper && !repeated:
		return f
	case repeated && f.form.element != nil:
		return f.form.element.find(rest)
	case !repeated && f.form.nested != nil:
		return f.form.nested.find(rest)
	}
	return nil
}
