package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
)

// A linkCache holds the topics that one mirror writes. The zero value is empty.
type linkCache struct {
	seen    *coord.Image
	links   []link // by name; replaced, never changed
	version int    // rises whenever links is replaced
}

// update reads again only the links whose item or topic has changed. The mirror must always be the same.
func (c *linkCache) update(image *coord.Image, mirror string) *linkCache {
	if image == c.seen {
		return c
	}
	names := slices.AppendSeq(changes.TopicNames(c.seen, image), image.ChangedKeys(c.seen, linksTable))
	slices.Sort(names)
	c.seen = image
	var next []link
	rest, changed := c.links, false
	for _, name := range slices.Compact(names) {
		i, had := slices.BinarySearchFunc(rest, name, func(l link, name string) int { return cmp.Compare(l.topic.Name, name) })
		l, linked := linkOf(image, mirror, name)
		has := linked && !l.promoted()
		if !had && !has {
			continue
		}
		changed = true
		next, rest = append(next, rest[:i]...), rest[i:]
		if had {
			rest = rest[1:]
		}
		if has {
			next = append(next, l)
		}
	}
	if changed {
		c.links = append(next, rest...)
		c.version++
	}
	return c
}
