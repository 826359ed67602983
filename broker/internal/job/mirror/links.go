package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A linkCache holds the topics that one mirror writes. The zero value is empty.
type linkCache struct {
	seen       *coord.Image
	links      []link   // by name; replaced, never changed
	version    int      // rises whenever links is replaced
	layout     int      // rises with it, unless the topics have the sameLayout
	changed    []string // the topics in which this version differs from the last, in order
	partitions int      // of all links
}

// update reads again only the links whose item or topic has changed. The mirror must always be the same.
func (c *linkCache) update(image *coord.Image, mirror string) *linkCache {
	if image == c.seen {
		return c
	}
	relinked := slices.Sorted(image.ChangedKeys(c.seen, linksTable))
	names := append(changes.TopicNames(c.seen, image), relinked...)
	slices.Sort(names)
	c.seen = image
	var next []link
	var changed []string
	rest := c.links
	for _, name := range slices.Compact(names) {
		i, had := searchLinks(rest, name)
		l, linked := linkOf(image, mirror, name)
		has := linked && !l.promoted()
		if !had && !has {
			continue
		}
		changed = append(changed, name)
		_, newItem := slices.BinarySearch(relinked, name)
		if newItem || had != has || !sameLayout(rest[i].topic, l.topic) {
			c.layout++
		}
		next, rest = append(next, rest[:i]...), rest[i:]
		if had {
			c.partitions -= len(rest[0].topic.States)
			rest = rest[1:]
		}
		if has {
			c.partitions += len(l.topic.States)
			next = append(next, l)
		}
	}
	if changed != nil {
		c.links, c.changed = append(next, rest...), changed
		c.version++
	}
	return c
}

func searchLinks(links []link, name string) (int, bool) {
	return slices.BinarySearchFunc(links, name, func(l link, name string) int { return cmp.Compare(l.topic.Name, name) })
}

// sameLayout reports whether a keeper can ignore a copy's change from a to b, as it can those of settings and leaders.
func sameLayout(a, b *coord.Topic) bool {
	return a.ID == b.ID && slices.EqualFunc(a.States, b.States, func(p, q *coord.Partition) bool {
		added := slices.ContainsFunc(q.Replicas, func(n wire.NodeID) bool { return !slices.Contains(p.Replicas, n) })
		return !added && p.LossEpoch == q.LossEpoch && (p.Leader == wire.NoNode) == (q.Leader == wire.NoNode)
	})
}
