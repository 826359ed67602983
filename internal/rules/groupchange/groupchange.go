// Package groupchange says what a change of a group's settings will do, in the same words for
// the commands and the console. It only advises: the brokers decide what is valid.
package groupchange

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const (
	orderSetting  = "share.order"
	filterSetting = "share.filter"
	namedLetters  = 3
)

// A Change is a valid change of one group. Its functions are called only if the change needs them.
type Change struct {
	Set      []wire.Setting
	Unset    []string
	Details  func() (manageapi.Details, error)
	Describe func() (*wire.GroupDescription, error)
}

// Consequences says which records a change releases or skips.
func (c Change) Consequences() []topicchange.Consequence {
	return append(releases(c.Set, c.Unset, c.Details), c.skips()...)
}

// skips warns of a filter that can rule out unfinished records which the current one passes.
func (c Change) skips() []topicchange.Consequence {
	i := slices.IndexFunc(c.Set, func(s wire.Setting) bool { return s.Key == filterSetting })
	if i < 0 {
		return nil
	}
	next, _ := recordfilter.ParseQueueFilter(strings.TrimSpace(c.Set[i].Value)) // the brokers refuse an invalid one
	var current *recordfilter.QueueFilter
	details, _ := c.Details() // without them, any filter counts as narrower
	for _, s := range details.Settings {
		if s.Name == filterSetting {
			current, _ = recordfilter.ParseQueueFilter(s.Value)
		}
	}
	if next.Includes(current) {
		return nil
	}
	backlog := "a backlog that could not be counted"
	if d, err := c.Describe(); errors.Is(err, wire.CodeUnknownGroup) {
		return nil
	} else if err == nil {
		lag, complete := d.Lag()
		if complete && lag.Records == 0 {
			return nil
		} else if complete {
			backlog = "a backlog of " + counted(lag.Records, "record")
		}
	}
	text := fmt.Sprintf("The queue has %s. Those that do not match the filter are finished without being delivered.", backlog)
	return []topicchange.Consequence{{Text: text, Grave: true, Removes: true}}
}

func releases(set []wire.Setting, unset []string, describe func() (manageapi.Details, error)) (all []topicchange.Consequence) {
	order := newOrder(set, unset)
	if order == "" || order == "strict" {
		return nil
	}
	warn := func(format string, args ...any) {
		all = append(all, topicchange.Consequence{Text: fmt.Sprintf(format, args...), Grave: true})
	}
	d, err := describe()
	if err != nil && !errors.Is(err, wire.CodeUnknownGroup) {
		warn("This releases any keys that wait behind dead letters. They could not be counted: %v.", err)
	}
	var keys, waiting, parked int64
	for _, p := range d.Shares {
		keys, waiting, parked = keys+p.WaitingKeys, waiting+p.Waiting, parked+p.Parked
	}
	if keys > 0 {
		warn("This releases %s with %s, now blocked by dead letters%s. Later records of such a key are then delivered before its letter. "+
			"To keep the order, redrive or discard the letters first.", counted(keys, "key"), counted(waiting, "waiting record"), letters(d.Waiting))
	}
	if parked > 0 && order == "none" {
		warn("This releases %s, now waiting for earlier records of the same key.", counted(parked, "record"))
	}
	return all
}

// newOrder returns "" if the change leaves the order as it is.
func newOrder(set []wire.Setting, unset []string) string {
	if i := slices.IndexFunc(set, func(s wire.Setting) bool { return s.Key == orderSetting }); i >= 0 {
		return strings.ToLower(strings.TrimSpace(set[i].Value))
	}
	if slices.Contains(unset, orderSetting) {
		return "none"
	}
	return ""
}

// letters names the origins of the first letters, in parentheses.
func letters(keys []manageapi.WaitingKey) string {
	var names []string
	for _, k := range keys {
		if k.Offset >= 0 {
			names = append(names, fmt.Sprintf("%s/%d@%d", k.Topic, k.Partition, k.Offset))
		}
	}
	if len(names) == 0 {
		return ""
	}
	if len(names) > namedLetters {
		names = append(names[:namedLetters], "and more")
	}
	return " (" + strings.Join(names, ", ") + ")"
}

func counted(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
