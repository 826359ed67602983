package ownership

import (
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// OriginTable holds a topic's id under "topic/origin" for each other topic whose records
// it may hold, and under "topic/" once none is missing from the past. An item
// whose id is not that of the topic is void; but see ReserveOrigins.
const OriginTable = "topic.origins"

// unknownOrigin stands for any topic.
const unknownOrigin = wire.Wildcard

// The lengths to which wire.RetryTopic cuts its arguments.
const maxGroupPart, maxSourcePart = 100, 120

// A Lineage maps a topic to its direct origins: the topics whose records it may hold.
type Lineage map[string][]string

func (l Lineage) add(topic string, origins ...string) { l[topic] = append(l[topic], origins...) }

// LineageOf returns what the names of a cluster's topics show.
func LineageOf(names []string) Lineage {
	var all topicNames
	for _, name := range slices.Sorted(slices.Values(names)) {
		all = append(all, &coord.Topic{Name: name})
	}
	l := Lineage{}
	for _, name := range all.withPrefix(retryPrefix) {
		l.addRetryTopic(name, all.withPrefix)
	}
	return l
}

// addRetryTopic adds the source of a retry topic to it and to its group's dead-letter topic.
// If the name has lost a part of either, so that the hash proves no reading, each counts.
func (l Lineage) addRetryTopic(name string, find search) {
	type reading struct {
		group   string
		sources []string
	}
	var guesses []reading
	body := withoutHash(name[len(retryPrefix):])
	for i, c := range body {
		if c != '.' {
			continue
		}
		group, sources := body[:i], []string{body[i+1:]}
		if len(sources[0]) == maxSourcePart {
			sources = append(sources, find(sources[0])...)
		}
		for _, source := range sources {
			if wire.RetryTopic(group, source) == name {
				l.add(name, source)
				l.add(wire.DeadLetterTopic(group), source)
				return
			}
		}
		guesses = append(guesses, reading{group, sources})
	}
	for _, guess := range guesses {
		group, sources := guess.group, guess.sources
		l.add(name, sources...)
		for _, letters := range find(deadLetterPrefix + group) {
			rest := letters[len(deadLetterPrefix+group):]
			sourceCut := rest == "" && len(sources[0]) == maxSourcePart
			groupHashed := hashed.MatchString(rest) && withoutHash(rest) == ""
			if sourceCut || groupHashed || len(group) == maxGroupPart {
				l.add(letters, sources...)
			}
		}
	}
}

// AddDelayTopic adds a delay topic, whose records count as its target's, and its NAME.invalid.
func (l Lineage) AddDelayTopic(name, target string) {
	l.add(name, target)
	l.add(name+coord.InvalidDelaysSuffix, name)
}

// AddUnknown says that a topic may hold the records of any other.
func (l Lineage) AddUnknown(topic string) { l.add(topic, unknownOrigin) }

// AddItem adds what an item of any metadata table says.
func (l Lineage) AddItem(table, key string) {
	topic, origin, _ := strings.Cut(key, "/")
	if origin != "" && (table == Table || table == OriginTable) {
		l.add(topic, origin)
	}
}

// Origins returns the direct and indirect origins of a topic, in order.
func (l Lineage) Origins(topic string) []string {
	found := reachable([]string{topic}, func(name string) []string { return l[name] })[1:]
	if len(found) == 0 && wire.IsDeadLetterTopic(topic) {
		return []string{unknownOrigin}
	}
	slices.Sort(found)
	return found
}

// reachable returns the given names and then all that next leads to, each once.
func reachable(from []string, next func(string) []string) (found []string) {
	seen := map[string]bool{}
	visit := func(names []string) {
		for _, name := range names {
			if !seen[name] {
				seen[name] = true
				found = append(found, name)
			}
		}
	}
	visit(from)
	for i := 0; i < len(found); i++ {
		visit(next(found[i]))
	}
	return found
}

// RecordOrigins returns the writes for those origins of a topic that the image lacks.
// t may be nil.
func RecordOrigins(image *coord.Image, t *coord.Topic, origins []string) []coord.Op {
	if t == nil {
		return nil
	}
	return originOps(image, t.Name, idOf(t), origins)
}

// ReserveOrigins is RecordOrigins for a topic that is about to be created, and has no id yet.
// Its items hold "table/key" of the creator's item instead. They are valid while that or a topic
// of the name exists, until RecordOrigins replaces them.
func ReserveOrigins(image *coord.Image, topic, table, key string, origins []string) []coord.Op {
	return originOps(image, topic, table+"/"+key, origins)
}

func originOps(image *coord.Image, topic, value string, origins []string) (ops []coord.Op) {
	for _, origin := range origins {
		// An unknown origin of dead letters is not final: the letters show it.
		if origin == topic || origin == unknownOrigin && wire.IsDeadLetterTopic(topic) {
			continue
		}
		op := coord.Op{Table: OriginTable, Key: topic + "/" + origin, Value: []byte(value), Expect: coord.Absent}
		item, exists := image.Get(op.Table, op.Key)
		if exists {
			op.Expect = item.Version
		}
		if string(item.Value) != value || void(image, item) {
			ops = append(ops, op)
		}
	}
	return ops
}

// RecordComplete returns the write, if any, which says that all of t's origins so far are
// recorded. It must follow theirs.
func RecordComplete(image *coord.Image, t *coord.Topic) []coord.Op {
	return RecordOrigins(image, t, []string{""})
}

func complete(image *coord.Image, topic string) bool {
	item, ok := image.Get(OriginTable, topic+"/")
	return ok && !void(image, item)
}

// FirstPut returns a command with as many of the writes as fit.
func FirstPut(ops []coord.Op) coord.Put { return coord.Put{Ops: ops[:min(len(ops), maxOps)]} }

func idOf(t *coord.Topic) string { return strconv.FormatUint(uint64(t.ID), 10) }

func void(image *coord.Image, item coord.Item) bool {
	name, origin, _ := strings.Cut(item.Key, "/")
	t := image.AnyTopic(name)
	if table, key, reserved := strings.Cut(string(item.Value), "/"); reserved {
		_, expected := image.Get(table, key)
		return t == nil && !expected
	}
	if t == nil || idOf(t) != string(item.Value) {
		return true
	}
	// After a failback, letters arrive from handlers that this cluster does not see.
	return origin == "" && wire.IsDeadLetterTopic(name) && t.Config.Mirror == coord.MirrorTarget
}
