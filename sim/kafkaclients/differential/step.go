package differential

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// An action is something that a client does, usually with one request.
type action struct {
	name string // of the API whose version a step chooses, if there is one
	// params lists the arguments as "name=a|b|c ...". The first value is the default,
	// and repeating a value makes it more frequent.
	params string
	// mistakes lists the values of the argument "mistake", separated by spaces.
	mistakes string
	run      func(*side)
}

var actions = map[string]*action{}

func init() {
	subjects := [][]action{
		topicActions, configActions, produceActions, compactionActions, readActions, txnActions, offsetActions,
		classicActions, consumerActions, shareActions, securityActions, accessActions, clusterActions,
	}
	for _, a := range slices.Concat(subjects...) {
		actions[a.name] = &a
	}
}

// values returns the values that an argument can have, beginning with its default.
func (a *action) values(name string) []string {
	if name == "mistake" {
		return append([]string{""}, strings.Fields(a.mistakes)...)
	}
	for param := range strings.FieldsSeq(a.params) {
		if values, ok := strings.CutPrefix(param, name+"="); ok {
			return strings.Split(values, "|")
		}
	}
	return nil
}

const highestVersion = -1

type step struct {
	action  *action
	version int16
	args    map[string]string // without the defaults
}

func (s step) String() string {
	words := []string{s.action.name}
	if s.version != highestVersion {
		words = append(words, fmt.Sprint("v", s.version))
	}
	for _, name := range slices.Sorted(maps.Keys(s.args)) {
		words = append(words, name+"="+s.args[name])
	}
	return strings.Join(words, " ")
}

func (s step) arg(name string) string {
	if value, ok := s.args[name]; ok {
		return value
	}
	return s.action.values(name)[0]
}

func (s step) number(name string) int32 {
	n, err := strconv.Atoi(s.arg(name))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return int32(n)
}

// A Sequence is a list of steps. It prints as a script that Parse reads.
type Sequence []step

func (q Sequence) String() string {
	var steps []string
	for _, s := range q {
		steps = append(steps, s.String())
	}
	return strings.Join(steps, "; ")
}

// Parse reads a script, whose steps are separated by semicolons.
func Parse(script string) (Sequence, error) {
	var q Sequence
	for text := range strings.SplitSeq(script, ";") {
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		s := step{action: actions[words[0]], version: highestVersion, args: map[string]string{}}
		if s.action == nil {
			return nil, fmt.Errorf("%q: unknown action", text)
		}
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			if version, err := strconv.ParseUint(strings.TrimPrefix(word, "v"), 10, 15); err == nil {
				s.version = int16(version)
			} else if slices.Contains(s.action.values(name), value) {
				s.args[name] = value
			} else {
				return nil, fmt.Errorf("%q: unknown argument %s", text, word)
			}
		}
		q = append(q, s)
	}
	return q, nil
}

func mustParse(script string) Sequence {
	q, err := Parse(script)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return q
}
