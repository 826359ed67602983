package ownership

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// inputs says what of an image an Index depends on.
type inputs struct {
	image    *coord.Image
	tables   []string
	recorded map[string]bool // the topics that OriginTable names, whether or not they exist
	guesses  bool            // any topic may be the original of an old restore
}

func readInputs(image *coord.Image) (in inputs, holders []holder) {
	in = inputs{image: image, tables: []string{Table, OriginTable, importTable}, recorded: map[string]bool{}}
	for item := range image.Items(OriginTable, "") {
		name, _, _ := strings.Cut(item.Key, "/")
		in.recorded[name] = true
		if table, _, reserved := strings.Cut(string(item.Value), "/"); reserved && !slices.Contains(in.tables, table) {
			in.tables = append(in.tables, table)
		}
	}
	for t := range image.AllTopics() {
		if h, ok := in.holderOf(t); ok {
			holders = append(holders, h)
			in.guesses = in.guesses || h.unexplained(image)
		}
	}
	if in.guesses {
		in.tables = append(in.tables, backupTable)
	}
	return in, holders
}

func (in inputs) holderOf(t *coord.Topic) (h holder, ok bool) {
	h = holder{id: t.ID, name: t.Name, target: t.Config.DelayTarget, role: t.Config.Mirror}
	invalid := strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix)
	if h.role != coord.MirrorRestoring {
		h.orphan = invalid && t.Config.RetentionAge <= 0
		h.restored = in.image.TableVersion(importTable) != 0 && MayBeRenamed(t.Name, t.ID) && in.image.ImportEpoch(t.ID) != 0
	}
	return h, invalid || in.recorded[t.Name] || h.restored || h.target != "" || wire.IsDeadLetterTopic(t.Name)
}

// facts is all that an Index reads of a topic.
type facts struct {
	holder
	trashed bool
	created int64
}

// factsOf returns the zero value for nil, and for a topic whose existence makes no difference.
func (in inputs) factsOf(t *coord.Topic) facts {
	if t == nil {
		return facts{}
	}
	h, holds := in.holderOf(t)
	handler := strings.HasPrefix(t.Name, retryPrefix) || strings.HasPrefix(t.Name, deadLetterPrefix)
	if holds || handler || in.guesses || len(t.Name) >= maxSourcePart { // a retry topic has only the start of so long a name
		return facts{h, t.Trashed(), t.Created}
	}
	return facts{}
}

func (in inputs) sameIn(image *coord.Image) bool {
	for _, table := range in.tables {
		if image.TableVersion(table) != in.image.TableVersion(table) {
			return false
		}
	}
	for before, after := range image.TopicChanges(in.image) {
		if in.factsOf(before) != in.factsOf(after) {
			return false
		}
	}
	return true
}
