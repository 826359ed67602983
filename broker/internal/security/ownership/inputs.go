package ownership

import (
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// holderOf also reports whether t is a holder.
func holderOf(image *coord.Image, t *coord.Topic) (h holder, ok bool) {
	h = holder{id: t.ID, name: t.Name, target: t.Config.DelayTarget, role: t.Config.Mirror}
	invalid := strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix)
	if h.role != coord.MirrorRestoring {
		h.orphan = invalid && t.Config.RetentionAge <= 0
		h.restored = image.TableVersion(importTable) != 0 && MayBeRenamed(t.Name, t.ID) && image.ImportEpoch(t.ID) != 0
	}
	return h, invalid || h.restored || h.target != "" || wire.IsDeadLetterTopic(t.Name) || hasItems(image, OriginTable, t.Name)
}

func hasItems(image *coord.Image, table, topic string) bool {
	for range image.Items(table, topic+"/") {
		return true
	}
	return false
}

// facts is all that an Index reads of a topic for the entries under its name.
type facts struct {
	holder
	trashed bool
	created int64
}

// factsOf returns the zero value for nil, and for a topic whose existence makes no difference.
func factsOf(image *coord.Image, t *coord.Topic) facts {
	if t == nil {
		return facts{}
	}
	if h, holds := holderOf(image, t); holds || searchable(t.Name) || hasItems(image, Table, t.Name) {
		return facts{h, t.Trashed(), t.Created}
	}
	return facts{}
}

// creationKey is shared by the topics that may be the original of an old restore.
func creationKey(t *coord.Topic) string { return strconv.FormatInt(t.Created, 10) }

// outdated returns the names whose entries were made from something that differs in image.
func (x *Index) outdated(image *coord.Image) (names []string) {
	for before, after := range image.TopicChanges(x.image) {
		changed := factsOf(x.image, before) != factsOf(image, after)
		replaced := before == nil || after == nil || before.Name != after.Name || before.Created != after.Created
		for _, t := range []*coord.Topic{before, after} {
			if t != nil && changed {
				names = append(append(names, t.Name), x.searchers(t.Name)...)
			}
			if t != nil && replaced && len(x.tables) > 0 {
				names = append(names, x.watched.names(creationKey(t))...)
			}
		}
	}
	for _, table := range []string{Table, OriginTable} {
		for key := range image.ChangedKeys(x.image, table) {
			name, _, _ := strings.Cut(key, "/")
			names = append(names, name)
		}
	}
	for key := range image.ChangedKeys(x.image, importTable) {
		id, _ := strconv.ParseUint(key, 10, 64)
		if t := image.TopicByID(wire.TopicID(id)); t != nil {
			names = append(names, t.Name)
		}
	}
	for _, table := range x.tables {
		if image.TableVersion(table) != x.image.TableVersion(table) {
			names = append(names, x.watched.names(table)...)
		}
	}
	return names
}

// searchers returns the names whose entries were made by a search that covers a topic.
func (x *Index) searchers(topic string) (names []string) {
	if x.image == nil {
		return nil
	}
	for i := range len(topic) {
		names = append(names, x.searched.names(topic[:i+1])...)
	}
	return names
}
