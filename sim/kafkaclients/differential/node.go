package differential

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A node is a value, a struct with its fields, or a list with its elements by key.
type node struct {
	value    string
	children map[string]*node // nil for a value
	isList   bool
}

func leaf(value any) *node { return &node{value: fmt.Sprint(value)} }

func (n *node) String() string {
	if n == nil {
		return "absent"
	}
	if n.children == nil {
		return n.value
	}
	if code := n.code(); code != "NONE" {
		return "{" + code + "}"
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(n.children)) {
		parts = append(parts, name+":"+n.children[name].String())
	}
	return "{" + strings.Join(parts, " ") + "}"
}

func (n *node) code() string {
	if code := n.children["ErrorCode"]; code != nil {
		return code.value
	}
	return "NONE"
}

// hasCode reports whether one of the errors occurs at any depth.
func (n *node) hasCode(codes []string) bool {
	for _, child := range n.children {
		if child.hasCode(codes) {
			return true
		}
	}
	return slices.Contains(codes, n.code())
}

// compare calls report for the outermost places at which two nodes differ.
func compare(path string, kafka, ours *node, report func(path, kafka, ours string)) {
	switch {
	case kafka == nil || ours == nil || kafka.children == nil || ours.children == nil:
		if kafka.String() != ours.String() {
			report(path, kafka.String(), ours.String())
		}
	case kafka.code() != ours.code():
		report(path+".ErrorCode", kafka.code(), ours.code())
	case kafka.code() == "NONE":
		both := maps.Clone(kafka.children)
		maps.Copy(both, ours.children)
		for _, name := range slices.Sorted(maps.Keys(both)) {
			inner := path + "." + name
			if kafka.isList {
				inner = path + "[" + name + "]"
			}
			compare(inner, kafka.children[name], ours.children[name], report)
		}
	}
}
