package ownership

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A reference is an Index that is built from the whole image, in the plainest way.
type reference struct {
	topics  map[string]*owner
	txnIDs  map[string][]*owner
	copies  map[string]copied
	holders []holder
	names   []string
}

func newReference(image *coord.Image) *reference {
	all := topicNames(image.Topics())
	deadLetters := all.withPrefix(deadLetterPrefix)
	x := &reference{names: slices.Concat(deadLetters, all.withPrefix(retryPrefix))}
	x.holders = allHolders(image)
	x.topics, x.txnIDs = map[string]*owner{}, map[string][]*owner{}
	for _, name := range deadLetters {
		o := &owner{group: strings.TrimPrefix(name, deadLetterPrefix)}
		for item := range image.Items(Table, name+"/") {
			if o.group, o.recorded = string(item.Value), true; item.Key != name+"/" {
				o.sources = append(o.sources, item.Key[len(name)+1:])
			}
		}
		o.sources = append(o.sources, all.sourcesOf(o.group)...) // older clients record nothing
		slices.Sort(o.sources)
		o.sources = slices.Compact(o.sources)
		x.add(o)
	}
	x.findCopies(image)
	return x
}

func (x *reference) add(o *owner) {
	prefix := handlertopic.TxnPrefix(o.group)
	x.topics[wire.DeadLetterTopic(o.group)], x.txnIDs[prefix] = o, append(x.txnIDs[prefix], o)
	for _, source := range o.sources {
		x.topics[wire.RetryTopic(o.group, source)] = &owner{o.group, []string{source}, o.recorded}
	}
}

// sourcesOf returns the topics for which a group has a retry topic. The hash that ends
// its name is the proof.
func (all topicNames) sourcesOf(group string) (sources []string) {
	prefix := withoutHash(wire.RetryTopic(group, ""))
	for _, name := range all.withPrefix(prefix) {
		start := withoutHash(name[len(prefix):])
		owns := func(source string) bool { return wire.RetryTopic(group, source) == name }
		if owns(start) {
			sources = append(sources, start)
		} else if longer := all.withPrefix(start); slices.ContainsFunc(longer, owns) { // the name was cut
			sources = append(sources, longer[slices.IndexFunc(longer, owns)])
		}
	}
	return sources
}

// findCopies requires the owners and the holders.
func (x *reference) findCopies(image *coord.Image) {
	l := Lineage{}
	for _, name := range x.names {
		if o := x.topics[name]; o != nil {
			l.add(name, o.sources...)
		} else if wire.IsRetryTopic(name) {
			l.addReadings(name, image.Topics())
		}
	}
	for item := range image.Items(OriginTable, "") {
		if !void(image, item) {
			l.AddItem(OriginTable, item.Key)
		}
	}
	for _, h := range x.holders {
		if h.target != "" {
			l.AddDelayTopic(h.name, h.target)
		}
	}
	l.addOldRestores(image, x.holders)
	for _, h := range x.holders {
		letters := wire.IsDeadLetterTopic(h.name)
		unread := letters && !complete(image, h.name)
		if unread || len(l[h.name]) == 0 && (h.orphan || letters) {
			l.add(h.name, unknownOrigin)
		}
	}
	x.copies = map[string]copied{}
	for name, direct := range l {
		c := copied{unknown: slices.Contains(direct, unknownOrigin)}
		c.origins = slices.DeleteFunc(l.Origins(name), func(origin string) bool { return origin == unknownOrigin })
		if t := image.AnyTopic(name); t != nil {
			c.target = t.Config.DelayTarget
		}
		x.copies[name] = c
	}
}

// addReadings adds the source of a retry topic to it and to its group's dead-letter topic.
// If the name has lost a part of either, so that the hash proves no reading, each counts.
func (l Lineage) addReadings(name string, all topicNames) {
	guesses, body := Lineage{}, withoutHash(name[len(retryPrefix):])
	for i, c := range body {
		if c != '.' {
			continue
		}
		group, sources := body[:i], []string{body[i+1:]}
		if len(sources[0]) == maxSourcePart {
			sources = append(sources, all.withPrefix(sources[0])...)
		}
		for _, source := range sources {
			if wire.RetryTopic(group, source) == name {
				l.add(name, source)
				l.add(wire.DeadLetterTopic(group), source)
				return
			}
		}
		guesses.add(name, sources...)
		for _, letters := range all.withPrefix(deadLetterPrefix + group) {
			rest := letters[len(deadLetterPrefix+group):]
			sourceCut := rest == "" && len(sources[0]) == maxSourcePart
			groupHashed := hashed.MatchString(rest) && withoutHash(rest) == ""
			if sourceCut || groupHashed || len(group) == maxGroupPart {
				guesses.add(letters, sources...)
			}
		}
	}
	for topic, origins := range guesses {
		l.add(topic, origins...)
	}
}

func (x *reference) missing(image *coord.Image) (ops []coord.Op) {
	for _, h := range x.holders {
		t, c := image.AnyTopic(h.name), x.copies[h.name]
		ops = append(ops, RecordOrigins(image, t, c.origins)...)
		if c.unknown {
			ops = append(ops, RecordOrigins(image, t, []string{unknownOrigin})...)
		}
		if h.restored {
			ops = append(ops, RecordComplete(image, t)...)
		}
	}
	return ops
}

// garbage is Garbage with all records of a dead-letter topic that is about to be created.
func garbage(image *coord.Image, created string) (ops []coord.Op) {
	for item := range image.Items(Table, "") {
		name, source, _ := strings.Cut(item.Key, "/")
		if image.AnyTopic(name) != nil || len(ops) == maxOps {
			continue
		}
		if name == created || image.AnyTopic(wire.RetryTopic(string(item.Value), source)) == nil {
			ops = append(ops, coord.Op{Table: Table, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	return ops
}

func (x *reference) unrecorded(image *coord.Image) (ops []coord.Op) {
	for item := range image.Items(OriginTable, "") {
		if void(image, item) {
			ops = append(ops, coord.Op{Table: OriginTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	if len(ops) == 0 {
		ops = x.missing(image)
	}
	return ops
}

func allHolders(image *coord.Image) (holders []holder) {
	recorded := map[string]bool{}
	for item := range image.Items(OriginTable, "") {
		name, _, _ := strings.Cut(item.Key, "/")
		recorded[name] = true
	}
	for t := range image.AllTopics() {
		h := holder{id: t.ID, name: t.Name, target: t.Config.DelayTarget, role: t.Config.Mirror}
		invalid := strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix)
		if h.role != coord.MirrorRestoring {
			h.orphan = invalid && t.Config.RetentionAge <= 0
			h.restored = image.TableVersion(importTable) != 0 && MayBeRenamed(t.Name, t.ID) && image.ImportEpoch(t.ID) != 0
		}
		if invalid || recorded[t.Name] || h.restored || h.target != "" || wire.IsDeadLetterTopic(t.Name) {
			holders = append(holders, h)
		}
	}
	return holders
}
