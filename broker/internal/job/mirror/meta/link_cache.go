package meta

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A LinkCache holds the topics that one mirror writes. The zero value is empty.
type LinkCache struct {
	Seen       *coord.Image
	Links      []Link   // by name; replaced, never changed
	Version    int      // rises whenever links is replaced
	Layout     int      // rises with it, unless the topics have the sameLayout
	Changed    []string // the topics in which this version differs from the last, in order
	Partitions int      // of all links
}

// Update reads again only the links whose item or topic has changed. The mirror must always be the same.
func (c *LinkCache) Update(image *coord.Image, mirror string) *LinkCache {
	if image == c.Seen {
		return c
	}
	relinked := slices.Sorted(image.ChangedKeys(c.Seen, LinksTable))
	names := append(changes.TopicNames(c.Seen, image), relinked...)
	slices.Sort(names)
	c.Seen = image
	var next []Link
	var changed []string
	rest := c.Links
	for _, name := range slices.Compact(names) {
		i, had := SearchLinks(rest, name)
		l, linked := LinkOf(image, mirror, name)
		has := linked && !l.Promoted()
		if !had && !has {
			continue
		}
		changed = append(changed, name)
		_, newItem := slices.BinarySearch(relinked, name)
		if newItem || had != has || !sameLayout(rest[i].Topic, l.Topic) {
			c.Layout++
		}
		next, rest = append(next, rest[:i]...), rest[i:]
		if had {
			c.Partitions -= len(rest[0].Topic.States)
			rest = rest[1:]
		}
		if has {
			c.Partitions += len(l.Topic.States)
			next = append(next, l)
		}
	}
	if changed != nil {
		c.Links, c.Changed = append(next, rest...), changed
		c.Version++
	}
	return c
}

// SearchLinks is a binary search by topic name.
func SearchLinks(links []Link, name string) (int, bool) {
	return slices.BinarySearchFunc(links, name, func(l Link, name string) int { return cmp.Compare(l.Topic.Name, name) })
}

// sameLayout reports whether a checkpointer can ignore a copy's change from a to b, as it can those of leaders and most settings.
func sameLayout(a, b *coord.Topic) bool {
	return a.ID == b.ID && a.Config.Cleanup.Compacts() == b.Config.Cleanup.Compacts() && slices.EqualFunc(a.States, b.States, func(p, q *coord.Partition) bool {
		added := slices.ContainsFunc(q.Replicas, func(n wire.NodeID) bool { return !slices.Contains(p.Replicas, n) })
		return !added && p.LossEpoch == q.LossEpoch && (p.Leader == wire.NoNode) == (q.Leader == wire.NoNode)
	})
}
