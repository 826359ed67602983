package ownership

import (
	"regexp"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// hashed matches the groups whose dead-letter topic has a name that another group, with
// a name that is not valid in a topic, could have generated.
var hashed = regexp.MustCompile(`\.[0-9a-f]{12}$`)

const maxOps = 1000 // in one command

// Next returns the next command towards a group having and owning its dead-letter topic
// and the retry topic of source, or nil if there is none. Without a source it only
// records the topics that exist.
func (x *Index) Next(group, source string) (coord.Command, error) {
	image := x.image
	deadLetters, retries := wire.DeadLetterTopic(group), wire.RetryTopic(group, source)
	if hashed.MatchString(group) {
		return nil, wire.Errorf(wire.CodeUnsupported, "the name of group %q ends like a generated one, so its handlers need ACLs on their topics", group)
	}
	if image.AnyTopic(deadLetters) == nil {
		if ops := x.garbage(deadLetters); len(ops) > 0 { // first, or the new topic would inherit old sources
			return coord.Put{Ops: ops}, nil
		}
	}
	sources := sourcesOf(group, x.withPrefix)
	if item, ok := image.Get(Table, deadLetters+"/"); ok && string(item.Value) != group {
		return nil, wire.Errorf(wire.CodeDenied, "topic %s belongs to another group", deadLetters)
	} else if !ok && len(sources) == 0 && image.AnyTopic(deadLetters) != nil {
		return nil, wire.Errorf(wire.CodeDenied, "no retry topic shows whose records topic %s holds, so it needs ACLs of its own", deadLetters)
	}
	from, retry := image.Topic(source), image.Topic(retries)
	switch {
	case source == "" && image.Topic(deadLetters) == nil:
		return nil, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %q", deadLetters)
	case source == "":
	case from == nil:
		return nil, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %q", source)
	case retry == nil: // first, since it proves the claim to the other
		return coord.CreateTopic{Name: retries, Partitions: int32(len(from.States)), Settings: handlertopic.Settings()}, nil
	case image.Topic(deadLetters) == nil:
		return coord.CreateTopic{Name: deadLetters, Partitions: 1, Settings: handlertopic.Settings()}, nil
	case len(retry.States) < len(from.States):
		return coord.AddPartitions{ID: retry.ID, Total: int32(len(from.States))}, nil
	}
	var put coord.Put
	for _, source := range append([]string{""}, sources...) {
		if _, ok := image.Get(Table, deadLetters+"/"+source); !ok && len(put.Ops) < maxOps {
			put.Ops = append(put.Ops, coord.Op{Table: Table, Key: deadLetters + "/" + source, Value: []byte(group), Expect: coord.Absent})
		}
	}
	if len(put.Ops) == 0 {
		return nil, nil
	}
	return put, nil
}

// NextForBroker is Next for dead letters that a broker writes. Where the group cannot own its topics,
// they are used if both exist and no other group owns them. Unless ACLs are enforced they are also created.
func (x *Index) NextForBroker(group, source string, enforced bool) (coord.Command, error) {
	image := x.image
	cmd, err := x.Next(group, source)
	deadLetters, retries, from := wire.DeadLetterTopic(group), wire.RetryTopic(group, source), image.Topic(source)
	if _, owned := image.Get(Table, deadLetters+"/"); err == nil || owned || from == nil {
		return cmd, err
	}
	switch hasRetries := image.Topic(retries) != nil; {
	case hasRetries && image.Topic(deadLetters) != nil:
		if retry := image.Topic(retries); len(retry.States) < len(from.States) {
			return coord.AddPartitions{ID: retry.ID, Total: int32(len(from.States))}, nil
		}
		return nil, nil
	case enforced:
		return nil, wire.Errorf(wire.CodeOf(err), "%v; create the topics %s and %s", err, deadLetters, retries)
	case !hasRetries:
		return coord.CreateTopic{Name: retries, Partitions: int32(len(from.States)), Settings: handlertopic.Settings()}, nil
	}
	return coord.CreateTopic{Name: deadLetters, Partitions: 1, Settings: handlertopic.Settings()}, nil
}

// Garbage returns deletions of the records whose topics are gone. A failback finds a remaining
// retry topic by its record, and would otherwise repeat the retries.
func (x *Index) Garbage() []coord.Op { return x.garbage("") }

// garbage is Garbage with all records of a dead-letter topic that is about to be created.
func (x *Index) garbage(created string) (ops []coord.Op) {
	for prefix := range cow.From(x.abandoned, "") {
		for item := range x.image.Items(Table, prefix) {
			if len(ops) == maxOps {
				return ops
			}
			name, source, _ := strings.Cut(item.Key, "/")
			if name == created || x.image.AnyTopic(wire.RetryTopic(string(item.Value), source)) == nil {
				ops = append(ops, coord.Op{Table: Table, Key: item.Key, Delete: true, Expect: item.Version})
			}
		}
	}
	return ops
}
