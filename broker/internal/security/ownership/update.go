package ownership

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// NewIndex returns the index of an image. old may be nil, or of any image. The work follows
// the topics and groups that the differences between the two affect.
func NewIndex(image *coord.Image, old *Index) *Index {
	old = cmp.Or(old, new(Index))
	names := distinct(old.outdated(image))
	if len(names) == 0 && old.image != nil {
		x := *old
		x.image = image
		return &x
	}
	x := old.fork(image)
	// Each stage reads only the results of earlier ones, and adds the names that it affects.
	x.updateTopics(names, old.image)
	names = x.updateOwners(names)
	names = x.updateShown(names)
	x.updateDirect(names)
	for _, name := range reachable(names, x.direct.names) {
		x.updateCopy(name)
	}
	return x
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func (x *Index) fork(image *coord.Image) *Index {
	return &Index{
		image: image, revision: Revision{new(byte)},
		names: cow.Fork(x.names), holders: cow.Fork(x.holders), copies: cow.Fork(x.copies),
		owned: x.owned.fork(), txnIDs: x.txnIDs.fork(), shown: x.shown.fork(), direct: x.direct.fork(),
		searched: x.searched.fork(), watched: x.watched.fork(), tables: slices.Clone(x.tables),
		abandoned: cow.Fork(x.abandoned), voided: cow.Fork(x.voided), incomplete: cow.Fork(x.incomplete),
	}
}

// updateTopics accepts nil for old.
func (x *Index) updateTopics(names []string, old *coord.Image) {
	for i := 0; old != nil && i < len(names); i++ { // first, since an id may have another name now
		if t := old.AnyTopic(names[i]); t != nil {
			cow.Set(&x.holders, t.ID, holder{})
			cow.Set(&x.incomplete, t.ID, false)
		}
	}
	for _, name := range names {
		t := x.image.AnyTopic(name)
		cow.Set(&x.names, name, searchable(name) && x.image.Topic(name) != nil)
		cow.Set(&x.abandoned, name+"/", t == nil && hasItems(x.image, Table, name))
		if t == nil {
			continue
		}
		if h, ok := holderOf(x.image, t); ok {
			cow.Set(&x.holders, t.ID, h)
		}
	}
}

// holder returns the zero value unless the topic is one.
func (x *Index) holder(name string) holder {
	if t := x.image.AnyTopic(name); t != nil {
		return cow.Get(x.holders, t.ID)
	}
	return holder{}
}

// searching calls f, and notes that the entries of name depend on its searches.
func (x *Index) searching(name string, f func(search)) {
	prefixes := map[string]bool{}
	f(func(prefix string) []string {
		prefixes[prefix] = true
		return x.withPrefix(prefix)
	})
	x.searched.set(name, prefixes)
}

func (x *Index) updateOwners(names []string) []string {
	affected := slices.Clone(names)
	for _, name := range names {
		if wire.IsDeadLetterTopic(name) {
			x.searching(name, func(find search) {
				affected = append(affected, x.setOwner(name, readOwner(x.image, name, find))...)
			})
		}
	}
	return distinct(affected)
}

func (x *Index) updateShown(names []string) []string {
	affected := slices.Clone(names)
	for _, name := range names {
		l := Lineage{}
		if wire.IsRetryTopic(name) {
			x.searching(name, func(find search) {
				if cow.Get(x.names, name) && x.ownerOf(name) == nil {
					l.addRetryTopic(name, find)
				}
			})
		}
		if target := x.holder(name).target; target != "" {
			l.AddDelayTopic(name, target)
		}
		affected = append(affected, x.shown.set(name, l)...)
	}
	return distinct(affected)
}

func (x *Index) updateDirect(names []string) {
	l, holders := Lineage{}, make([]holder, len(names))
	for i, name := range names {
		holders[i] = x.holder(name)
	}
	l.addOldRestores(x.image, holders)
	for i, name := range names {
		if o := x.ownerOf(name); o != nil && cow.Get(x.names, name) {
			l.add(name, o.sources...)
		}
		for _, origins := range x.shown.to(name) {
			l.add(name, origins...)
		}
		voided := false
		for item := range x.image.Items(OriginTable, name+"/") {
			if void(x.image, item) {
				voided = true
			} else {
				l.AddItem(OriginTable, item.Key)
			}
		}
		cow.Set(&x.voided, name+"/", voided)
		h := holders[i]
		letters := wire.IsDeadLetterTopic(h.name)
		unread := letters && !complete(x.image, name)
		if unread || len(l[name]) == 0 && (h.orphan || letters) {
			l.AddUnknown(name)
		}
		x.direct.set(name, setOf(l[name]))
		x.watch(name, h)
	}
}

// watch notes what void and addOldRestores have read for a name.
func (x *Index) watch(name string, h holder) {
	var tables, times []string
	if h.unexplained(x.image) {
		tables, times = []string{importTable, backupTable}, []string{creationKey(x.image.TopicByID(h.id))}
	}
	for item := range x.image.Items(OriginTable, name+"/") {
		if table, _, reserved := strings.Cut(string(item.Value), "/"); reserved {
			tables = append(tables, table)
		}
	}
	x.tables = distinct(append(x.tables, tables...))
	x.watched.set(name, setOf(append(tables, times...)))
}

func setOf(keys []string) map[string]bool {
	set := map[string]bool{}
	for _, key := range keys {
		set[key] = true
	}
	return set
}

func (x *Index) updateCopy(name string) {
	h := x.holder(name)
	var c *copied
	if direct := x.direct.keys(name); len(direct) > 0 {
		origins := distinct(reachable([]string{name}, x.direct.keys)[1:])
		origins = slices.DeleteFunc(origins, func(origin string) bool { return origin == unknownOrigin })
		c = &copied{origins, slices.Contains(direct, unknownOrigin), h.target}
	}
	cow.Set(&x.copies, name, c)
	if h.name != "" {
		cow.Set(&x.incomplete, h.id, len(x.missingOf(h)) > 0)
	}
}
